"""A Celery application on SQS. `celery -A tasks worker` runs its tasks, and `python tasks.py` sends two."""

from celery import Celery

app = Celery("tasks", broker="sqs://")
app.conf.task_acks_late = True
# A task runs again if it has not finished by then, so this must exceed the longest countdown plus the longest task.
app.conf.broker_transport_options = {"visibility_timeout": 3600}
# With the default long poll of 10 seconds, Celery 5.5 can take a minute to run and acknowledge a few tasks.
app.conf.broker_transport_options["wait_time_seconds"] = 1


@app.task(name="send_mail", autoretry_for=(ConnectionError,), retry_backoff=True)
def send_mail(subject: str) -> None:
    print(f"sent the {subject} mail")


if __name__ == "__main__":
    send_mail.delay("welcome")
    send_mail.apply_async(("reminder",), countdown=2)
