name: Feature request
description: Describe a task that ebb should make safer or easier
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What do you need to do?
    validations:
      required: true
  - type: textarea
    id: today
    attributes:
      label: How do you do it today?
      description: List the commands of ebb, tiup or pd-ctl that you use, and what is missing.
