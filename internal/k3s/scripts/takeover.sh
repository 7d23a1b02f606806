# One stage of a takeover; see takeover.go.
# shellcheck disable=SC2013 # the paths have no spaces
stage=$1 unit=$2
original=/var/lib/hl/k3s-original staged=/var/lib/hl/k3s-staged token=/etc/rancher/k3s/token
set -e

# copy replaces the file or folder $2 with a copy of $1.
copy() {
	mkdir -p "${2%/*}"
	rm -rf "$2.hl-new"
	cp -a "$1" "$2.hl-new"
	[ ! -d "$2" ] || rm -rf "$2"
	mv -f "$2.hl-new" "$2"
}

# stop_units returns only if neither unit runs.
stop_units() {
	for name in "$old_unit" "$unit"; do
		timeout -k 1 120 systemctl stop "$name" 2>/dev/null || :
		case $(systemctl is-active "$name" || :) in
		inactive | failed | unknown) ;;
		*) echo "the unit $name did not stop" >&2 && exit 1 ;;
		esac
	done
}

start_unit() {
	systemctl daemon-reload
	systemctl enable "$1"
	systemctl reset-failed "$1" 2>/dev/null || :
	systemctl start --no-block "$1"
}

if [ "$stage" = save ]; then
	# A k3s that is stopped may have lost its token.
	[ -s $staged$token ] || cat "$4" >$staged$token || ! systemctl is-active -q "$3" || exit 1
	rm -rf $original.new
	mkdir -p $original.new
	chmod 700 $original.new
	for file in $5 $6; do
		[ ! -e "$file" ] || copy "$file" "$original.new/files$file"
	done
	echo "$3" >$original.new/moving
	echo "$5" >$original.new/written
	echo "$6" >$original.new/retired
	[ ! -d $original ] || mv -T $original "$original.$(date +%s)"
	sync
	mv -T $original.new $original
	exit 0
fi

# A rollback is repeated if its reply was lost.
[ "$stage" != revert ] || [ -e $original/moving ] || exit 0

old_unit=$(cat $original/moving)
case $stage in
place)
	# The install script enables the new unit, and a reboot must not start both.
	[ "$old_unit" = "$unit" ] || ! systemctl is-enabled -q "$old_unit" || systemctl disable "$old_unit"
	for file in $(cat $original/written); do
		[ ! -e "$staged$file" ] || copy "$staged$file" "$file"
	done
	chmod 644 "/etc/systemd/system/$unit.service.d/carried-over.conf"
	rm -rf /etc/rancher/k3s/config.yaml.d
	;;
switch | retire)
	stop_units
	for file in $(cat $original/retired); do rm -f "$file"; done
	if [ "$stage" = switch ]; then start_unit "$unit"; else systemctl disable "$unit"; fi
	;;
finish)
	# PyratLabs' role links these to a binary with a version in its name, which no upgrade replaces.
	for tool in kubectl crictl ctr; do
		case $(readlink /usr/local/bin/$tool || :) in *k3s-v*) ln -sf k3s /usr/local/bin/$tool ;; esac
	done
	sync
	mv $original/moving $original/managed
	rm -rf $staged
	;;
revert)
	stop_units
	systemctl disable "$unit" 2>/dev/null || :
	for file in $(cat $original/written $original/retired); do
		if [ -e "$original/files$file" ]; then copy "$original/files$file" "$file"; else rm -rf "$file"; fi
	done
	start_unit "$old_unit"
	sync
	rm $original/moving
	rm -rf $staged $original
	;;
esac
