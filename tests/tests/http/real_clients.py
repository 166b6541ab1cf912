"""Pays orders with curl, urllib3 and the Stripe SDK, set up as in docs/guide/idempotency.md: real_clients.py PORT NAME...

Each client pays the order CLIENT-NAME for each name, all at the same time. A name that is a path stands for further
orders, one after the other, while that file exists. The last response to each is printed as ORDER STATUS BODY.
"""

import itertools
import json
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import stripe
import urllib3

BASE = f"http://127.0.0.1:{int(sys.argv[1])}"
URL = f"{BASE}/v1/charges"
ACCOUNT = "shop:1"
PRINTING = threading.Lock()

stripe.enable_telemetry = False


def headers(order):
    return {"Authorization": f"Bearer {ACCOUNT}", "Idempotency-Key": order}


def by_curl(order):
    command = ["curl", "--disable", "--silent", *"--retry 20 --retry-all-errors".split()]
    for name, value in headers(order).items():
        command += ["--header", f"{name}: {value}"]
    # curl retries a replayed 500 to the end, and doubles its pause each time.
    command += ["--retry", "2"] if "fails" in order else []
    command += ["--data", f"description={order}", "--write-out", "\n%{http_code}", URL]
    bodies, status = subprocess.run(command, capture_output=True, text=True, check=True).stdout.rsplit("\n", 1)
    # curl cannot take back what it has written to a pipe, so the bodies of earlier attempts come first.
    return int(status), bodies[bodies.rfind("{"):]


def by_urllib3(order):
    retries = urllib3.Retry(20, allowed_methods=None, status_forcelist=[502, 503, 504], backoff_factor=0.5)
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    with urllib3.PoolManager(retries=retries) as pool:
        response = pool.request("POST", URL, body=f"description={order}", headers=headers(order) | form)
    return response.status, response.data.decode()


def by_stripe(order):
    # The SDK retries a replayed 500 to the end too.
    limit = {"max_network_retries": 2} if "fails" in order else {}
    client = stripe.StripeClient(ACCOUNT, base_addresses={"api": BASE}, max_network_retries=20)
    try:
        charge = client.v1.charges.create({"description": order}, {"idempotency_key": order} | limit)
    except stripe.StripeError as error:
        return error.http_status, error.http_body
    return charge.last_response.code, charge.last_response.body


def pay(client, send, name):
    names = [name]
    if os.path.isabs(name):
        names = itertools.takewhile(lambda _: os.path.exists(name), itertools.count())
    for each in names:
        order = f"{client}-{each}"
        status, body = send(order)
        with PRINTING:
            print(order, status, json.dumps(json.loads(body)), flush=True)


CLIENTS = {"curl": by_curl, "urllib3": by_urllib3, "stripe": by_stripe}
with ThreadPoolExecutor(64) as threads:
    for paying in [threads.submit(pay, *client, name) for client in CLIENTS.items() for name in sys.argv[2:]]:
        paying.result()
