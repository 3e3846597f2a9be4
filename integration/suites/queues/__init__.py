"""Work queues with stock clients."""
