#!/bin/sh
# Prints the version of the packages. Arguments: the output of git describe, and the time
# of the commit in UTC, as 20260102.030405. An hlctl from go install derives the same version from Go's
# name for the commit, which has no count of commits (cli/onhost/module.go).
#
#   v1.2.3             1.2.3
#   v1.2.3-rc1         1.2.3~rc1                          earlier than 1.2.3
#   v1.2.3-4-gabcdef0  1.2.3+git20260102.030405.abcdef0   between 1.2.3 and 1.2.4
#   abcdef0            0.0~git20260102.030405.abcdef0     earlier than any tag
#
# Each build of a modified checkout gets a later version, so that hosts upgrade installs it.
set -eu

described=${1%-dirty}
of_tag() { echo "${1#v}" | sed -E 's/-(alpha|beta|pre|rc)/~\1/g; s/-/+/; s/-/./g'; }
commit=git$2.$(printf %.7s "${described##*-g}" | tr - .)
case $described in
v[0-9]*-[0-9]*-g*) version=$(of_tag "${described%-*-g*}")+$commit ;;
v[0-9]*) version=$(of_tag "$described") ;;
*) version=0.0~$commit ;;
esac
[ "$described" = "$1" ] || version=$version+dirty$(date -u +%Y%m%d.%H%M%S)
echo "$version"
