# shellcheck shell=bash
# What the scripts in bin/ share. Each runs goatq for the common options of one of Kafka's tools, and refuses the rest.
set -euo pipefail
tool=${0##*/}
declare -A given=()
operands=() connection=()

fail() {
  echo "$tool: $*" >&2
  exit 1
}

# Names the script's `replacement`, the goatq command that can do more.
refuse() { fail "goatQ's image does not support $*. See \`goatq ${replacement:?} --help\`."; }

# parse 'OPTION...' ARGUMENT...
# An OPTION that takes a value ends in `=`. `given` gets each option's values, one per line, and `operands` the rest.
parse() {
  local known=" $1 " name value
  shift
  while [ $# -gt 0 ]; do
    if [[ ! $1 =~ ^--?([^=]+)(=(.*))?$ ]]; then
      operands+=("$1")
      shift
      continue
    fi
    name=${BASH_REMATCH[1]} value=${BASH_REMATCH[3]}
    if [[ $known = *" $name= "* ]]; then
      if [[ $1 != *=* ]]; then
        [ $# -gt 1 ] || fail "$1 needs a value"
        shift
        value=$1
      fi
    elif [[ $known != *" $name "* || $1 = *=* ]]; then
      # The value may be a password.
      refuse "${1%%=*}. It supports$(sed -E 's/=//g; s/ ([^ ]) / -\1 /g; s/ ([^ -])/ --\1/g; s/ $//' <<<"$known")"
    fi
    given[$name]=${given[$name]:+${given[$name]}$'\n'}$value
    shift
  done
}

has() { [[ -v given[$1] ]]; }

# Prints the value of the first of these options that is given.
value() {
  local name
  for name; do
    if has "$name"; then printf '%s' "${given[$name]}" && return; fi
  done
}

# Fails unless this is the only operand. An empty one stands for none.
expect_operand() { [ "${operands[*]}" = "$1" ] || refuse "${operands[*]:-this call}${1:+. It supports $1}"; }

# connect SERVERS PROPERTIES_FILE
connect() {
  [ -n "$1" ] || fail "--bootstrap-server must be specified"
  connection=(--bootstrap-server "$1" ${2:+--command-config "$2"})
}

# remote FAMILY COMMAND ARGUMENT...
# Kafka's tools wait a minute for the cluster, and exit with 1 on every failure.
remote() { goatq "$1" "$2" "${connection[@]}" --wait "${timeout:-60s}" "${@:3}" || exit 1; }
