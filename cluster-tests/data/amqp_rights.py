"""Prints what a user may do at RabbitMQ. The arguments are the port and the user name."""

import sys

import pika
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker

ACCESS_REFUSED = 403
NAMES = ["jobs.one", "jobs", "jobs/one", "mail", "a/b", "a.b"]
KEYS = ["news", "#", "$aws.x", "up.device.1", "up.other.1"]


def declares(channel, name):
    channel.queue_declare(name, durable=True)


def reads(channel, name):
    channel.basic_get(name)


def writes(channel, name):
    channel.basic_publish(name, "key", b"")


def publishes(channel, key):
    channel.basic_publish("amq.topic", key, b"")


def binds(channel, key):
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, "amq.topic", key)


ATTEMPTS = {
    declares: [*NAMES, ""],
    reads: NAMES,
    writes: [*NAMES, ""],
    publishes: KEYS,
    binds: KEYS,
}


def is_allowed(connection, attempt, name):
    try:
        with connection.channel() as channel:
            channel.confirm_delivery()
            attempt(channel, name)
    except ChannelClosedByBroker as error:
        if error.reply_code != ACCESS_REFUSED:
            raise
        return False
    return True


def print_rights(port, user, vhost):
    login = pika.PlainCredentials(user, "pw")
    address = pika.ConnectionParameters("127.0.0.1", port, vhost, login)
    try:
        connection = pika.BlockingConnection(address)
    except AMQPConnectionError:
        return
    print(vhost, "connects")
    for attempt, names in ATTEMPTS.items():
        for name in names:
            if is_allowed(connection, attempt, name):
                print(vhost, attempt.__name__, name or "(empty)")
    connection.close()


for virtual_host in ["/", "shop"]:
    print_rights(int(sys.argv[1]), sys.argv[2], virtual_host)
