#!/usr/bin/env bash
# Flotilla: three nodes on loopback, with default settings except for the free disk space thresholds.
#   flotilla.sh install | start [tls|kafka|previous] | stop | status | clean | pids
#   flotilla.sh topic NAME PARTS | drop NAME PARTS | leader NAME
# An acknowledgement always means a majority has synced, so there is one mode.
set -u
. "$(dirname "$0")/prepare.sh"
ROOT=$(cd "$HERE/../.." && pwd)
export FLOTILLA_STATE=$PEERS_WORK/data/flotilla FLOTILLA_PORT=${FLOTILLA_BENCH_PORT:-17401}
URLS=127.0.0.1:$FLOTILLA_PORT,127.0.0.1:$((FLOTILLA_PORT + 1)),127.0.0.1:$((FLOTILLA_PORT + 2))
CLUSTER=$ROOT/scripts/cluster

GIVEN=${FLOTILLA_BIN:-} # binaries that are there already; else they are built
install() {
  (FLOTILLA_BIN=$GIVEN; . "$ROOT/scripts/prepare" && build_binaries && command install -t "$BIN" "$bin/flotilla" "$bin/flotilla-server") || exit 1
  build_probe
}
export FLOTILLA_BIN=$BIN
PREVIOUS=$PEERS_WORK/data/flotilla-previous
[ ! -e "$PREVIOUS" ] || FLOTILLA_BIN=$PREVIOUS
P_() { "$BIN/probe" -driver flotilla -urls $URLS "$@"; }
# Certificates for the three nodes, and the settings that use them. Clients may still speak plain text.
use_tls() {
  local certs=$PEERS_WORK/data/certs
  "$BIN/flotilla" cert ca --dir "$certs" --force >&2 || exit 1
  "$BIN/flotilla" cert node node 127.0.0.1 --dir "$certs" --force >&2 || exit 1
  export FLOTILLA_SETTINGS="[tls]
certificate = \"$certs/node.crt\"
key = \"$certs/node.key\"
ca = \"$certs/ca.crt\"
require = \"none\""
}
# The binaries of the release that scripts/prepare names. A link records them for restarts.
use_previous() {
  FLOTILLA_BIN=$(. "$ROOT/scripts/prepare" && need_previous_release && echo "${FLOTILLA_TEST_PREVIOUS:-$cache/previous}") || exit 1
  ln -sfn "$(realpath "$FLOTILLA_BIN")" "$PREVIOUS"
}
start() {
  [ "${1:-}" != tls ] || use_tls
  [ "${1:-}" != previous ] || use_previous
  local t; t=$(now_ms)
  "$CLUSTER" up 3 2>/dev/null || { "$CLUSTER" up; exit 1; }
  P_ -mode ready -secs "$READY_WAIT" >/dev/null || exit 1
  [ "${1:-}" != kafka ] || "$BIN/probe" -driver kafka -urls "$KAFKA_URLS" -mode ready -secs "$READY_WAIT" >/dev/null || exit 1
  echo "flotilla ready in $(($(now_ms) - t)) ms (pids $(pids))"
}
stop() { "$CLUSTER" down; }
clean() { "$CLUSTER" down --wipe; rm -f "$PREVIOUS"; }
status() { "$CLUSTER" status; }
pids() { local i; for i in 1 2 3; do cat "$FLOTILLA_STATE/node-$i/pid" 2>/dev/null; done | paste -sd, -; }
leader() { P_ -mode leader -topic "$1" | sed -n 's/.*"leader":\([0-9]*\).*/\1/p'; }
# The words that scripts/bench uses, the same for every server.
topic() { P_ -mode create -topic "$1" -parts "$2" >/dev/null; }
drop() { P_ -mode drop -topic "$1" -parts "$2" >/dev/null; }
KAFKA_URLS=127.0.0.1:$((FLOTILLA_PORT + 300)),127.0.0.1:$((FLOTILLA_PORT + 301)),127.0.0.1:$((FLOTILLA_PORT + 302))
urls() { if [ "${1:-}" = kafka ]; then echo "$KAFKA_URLS"; else echo "$URLS"; fi; }
version() {
  if [ "${1:-}" = previous ]; then echo "Flotilla $(cat "$PREVIOUS/commit" 2>/dev/null || echo '(unknown commit)')"; return; fi
  echo "Flotilla $(git -C "$ROOT" describe --always --dirty 2>/dev/null || echo '(unknown commit)')"
}
victim() { local l; l=$(leader "$1"); echo "$l $(cat "$FLOTILLA_STATE/node-$l/pid") $(urls "${2:-}")"; }
node() { "$CLUSTER" up 2>/dev/null; }
c=${1:-help}; shift || true
case $c in
install|start|stop|clean|leader|pids|status|topic|drop|urls|version|victim|node) $c "$@" ;;
*) sed -n 2,5p "$0" ;;
esac
