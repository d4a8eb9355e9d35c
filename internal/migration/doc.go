// Package migration is the family of what applies while PD migrates Regions: the store limits, the windows and
// the speed that determine them, and the progress of the leaving stores.
package migration
