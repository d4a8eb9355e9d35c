#!/usr/bin/env python3
"""Posts an event of "ebb scale-in --notify" to Slack, DingTalk, Feishu or WeCom.

The settings are environment variables, because other users can read a command line:

  CHAT_SERVICE  CHAT_URL
  slack         https://hooks.slack.com/services/...
  dingtalk      https://oapi.dingtalk.com/robot/send?access_token=...
  feishu        https://open.feishu.cn/open-apis/bot/v2/hook/...
  wecom         https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=...

Set CHAT_SECRET if a DingTalk or Feishu bot requires a signature. If a bot requires a keyword, use "ebb".
To test the settings:

  echo '{"cluster": {"name": "prod"}, "message": "test"}' | ./chat.py
"""

import base64
import hmac
import html
import json
import os
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

MAX_TEXT_BYTES = 2048  # the limit of WeCom, which is the lowest
TIMEOUT_SECONDS = 10  # ebb kills the program after 15


def sign(key, message):
    return base64.b64encode(hmac.new(key.encode(), message.encode(), "sha256").digest()).decode()


def slack(url, text, _secret):
    return url, {"text": html.escape(text, quote=False)}  # Slack treats <...> as a link or a mention


def dingtalk(url, text, secret):
    if secret:
        timestamp = str(int(time.time() * 1000))
        url += "&" + urllib.parse.urlencode({"timestamp": timestamp, "sign": sign(secret, timestamp + "\n" + secret)})
    return url, {"msgtype": "text", "text": {"content": text}}


def feishu(url, text, secret):
    body = {"msg_type": "text", "content": {"text": text}}
    if secret:
        timestamp = str(int(time.time()))
        body.update(timestamp=timestamp, sign=sign(timestamp + "\n" + secret, ""))
    return url, body


def wecom(url, text, _secret):
    return url, {"msgtype": "text", "text": {"content": text}}


# For each service, the function that builds the request, and the field of the response that is 0 on
# success. All but Slack report most errors with HTTP status 200.
SERVICES = {
    "slack": (slack, None),
    "dingtalk": (dingtalk, "errcode"),
    "feishu": (feishu, "code"),
    "wecom": (wecom, "errcode"),
}


def is_accepted(response, field):
    if field is None:
        return response.strip() == "ok"
    try:
        return json.loads(response)[field] == 0
    except (ValueError, KeyError, TypeError):
        return False


def main():
    service, url = os.environ.get("CHAT_SERVICE"), os.environ.get("CHAT_URL", "")
    if service not in SERVICES or not url.startswith(("https://", "http://")):
        sys.exit("set CHAT_URL to the URL of the webhook, and CHAT_SERVICE to one of: " + ", ".join(SERVICES))

    event = json.loads(sys.stdin.buffer.read())
    text = "[ebb {}] {}".format(event.get("cluster", {}).get("name", ""), event["message"])
    text = text.encode()[:MAX_TEXT_BYTES].decode(errors="ignore")

    build, field = SERVICES[service]
    url, body = build(url, text, os.environ.get("CHAT_SECRET"))
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})

    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as reply:
            response = reply.read().decode(errors="replace")
    except urllib.error.HTTPError as err:
        sys.exit("post to {}: HTTP {}: {}".format(service, err.code, err.read().decode(errors="replace")))
    except OSError as err:
        sys.exit("post to {}: {}".format(service, err))

    if not is_accepted(response, field):
        sys.exit("post to {}: {}".format(service, response))


if __name__ == "__main__":
    main()
