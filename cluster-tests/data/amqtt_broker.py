"""Runs the broker amqtt with its plugins for the HTTP protocol of mosquitto-go-auth.

Arguments: ADDRESS HOST PORT USER_PATH ACL_PATH PARAMS_MODE RESPONSE_MODE
"""

import asyncio
import sys

from amqtt.broker import Broker
from amqtt.contrib.http import ParamsMode, RequestMethod, ResponseMode


async def main(address, host, port, user_path, acl_path, params, response):
    server = {
        "host": host,
        "port": int(port),
        "request_method": RequestMethod.POST,
        "params_mode": ParamsMode(params),
        "response_mode": ResponseMode(response),
    }
    suffix = "/text" if response == "text" else ""
    plugins = {
        "amqtt.contrib.http.UserAuthHttpPlugin": {**server, "user_uri": user_path + suffix},
        "amqtt.contrib.http.TopicAuthHttpPlugin": {**server, "topic_uri": acl_path + suffix},
    }
    await Broker({"listeners": {"default": {"type": "tcp", "bind": address}}, "plugins": plugins}).start()
    await asyncio.Event().wait()


asyncio.run(main(*sys.argv[1:]))
