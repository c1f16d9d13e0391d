"""Log each server's verdict on the cluster's health, once a second."""
import os
import time

import veena

import events


def poll(url):
    server = veena.Client(url, token_file=os.environ["VEENA_TOKEN_FILE"], cacert=os.environ["VEENA_CACERT"])
    while True:
        sent = events.now()
        try:
            health = server.request("GET", "/v1/health")
            reasons = "; ".join(f"{reason['message']} ({reason['code']})" for reason in health["reasons"])
            events.record("health", url, health["status"], reasons, time=sent)
        except veena.Error as error:
            events.record("health", url, "error", error, time=sent)
        time.sleep(1)


for each in os.environ["VEENA_URL"].split(","):
    events.start(poll, each)
