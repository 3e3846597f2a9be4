"""The Celery application of test_celery.py. A task appends its number to a file once it has finished."""

import os

from celery import Celery

RETRY_EVERY = 10

app = Celery("celery_tasks")
app.conf.update(
    task_acks_late=True,
    worker_prefetch_multiplier=10,
    # A message whose response was lost with its node returns after the visibility timeout.
    broker_transport_options={"region": "us-east-1", "visibility_timeout": 5, "wait_time_seconds": 1},
)


@app.task(name="finish", autoretry_for=(InterruptedError,), default_retry_delay=1)
def finish(number: int) -> None:
    if number % RETRY_EVERY == 0 and finish.request.retries == 0:
        raise InterruptedError("the first attempt fails")
    with open(os.environ["FINISHED"], "a") as finished:
        finished.write(f"{number}\n")
