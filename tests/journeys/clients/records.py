"""Run the example broker's producer and consumer on each partition: records.py TOPIC PARTITIONS"""
import os
import subprocess
import sys
import time

import events

TOPIC = sys.argv[1]


def client(partition, *command):
    return subprocess.Popen(["example-broker", *command, TOPIC, str(partition)],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def produce(partition):
    producer = client(partition, "produce")
    while True:
        value = os.urandom(6).hex()
        print(value, file=producer.stdin, flush=True)
        offset = int(producer.stdout.readline())
        events.record("produce", f"{TOPIC}/{partition}", "ok", offset, value)
        time.sleep(events.INTERVAL_S)


def consume(partition):
    for offset, line in enumerate(client(partition, "consume", "--follow").stdout):
        events.record("consume", f"{TOPIC}/{partition}", "ok", offset, line.strip())


for number in range(int(sys.argv[2])):
    events.start(produce, number)
    events.start(consume, number)
