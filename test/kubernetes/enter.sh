#!/bin/sh
# Runs a command inside the site of these tests, such as: test/kubernetes/enter.sh hlctl status
set -eu
site=$(cd "$(dirname "$0")/../../bin" && pwd -P)/.kubernetes
pid=$(cat "$site/pid")
grep -qszxF "$site" "/proc/$pid/cmdline" || { echo "no site runs; see docs/developers/kubernetes.md" >&2; exit 1; }
exec nsenter --target "$pid" --mount --net --pid -- env --ignore-environment --chdir=/run/site HOME=/run/site \
	PATH=/run/site/shared/bin:/run/site/shared/deps/kubernetes-1.34.3/bin:/usr/sbin:/usr/bin:/sbin:/bin \
	KUBECONFIG=/run/site/kubeconfig "$@"
