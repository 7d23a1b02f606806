# The variable input has the paths of the files that the Spec has now.
export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# shellcheck disable=SC2086,SC2154 # the paths have no spaces, and readInput sets input
set -- $input
list=/var/lib/hl/k3s-files kernel=/etc/sysctl.d/90-hl-k3s.conf
old=$(cat $list 2>/dev/null) || :
[ -n "$old$*" ] || exit 0
mkdir -p /var/lib/hl || exit 1
for f in $old; do
	case " $* " in *" $f "*) continue ;; esac
	case $f in
	/var/lib/rancher/k3s/server/manifests/*) [ ! -e "$f" ] || echo '# no longer in the Spec' >"$f" || exit 1 ;;
	*) rm -f "$f" || exit 1 ;;
	esac
done
case " $* " in *" $kernel "*) sysctl -q -p $kernel || exit 1 ;; esac
printf '%s\n' "$@" >$list
