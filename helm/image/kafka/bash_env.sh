# shellcheck shell=bash
# Every bash in the image reads this first. A script that starts the node without `exec` is the container's first
# process, which would ignore SIGTERM. With this trap it ends on the signal, after a clean shutdown of the node.
if [ $$ = 1 ]; then
  stop_goatq() {
    local process
    for process in $(pidof goatq); do kill "$process" || true; done
    while pidof -q goatq; do sleep 0.05; done
  }
  trap stop_goatq EXIT
fi
