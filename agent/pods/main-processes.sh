# Replaces the arguments with the main process of each container.
tasks=$1
set --
for task in "$tasks"/*; do
	pid=$(cat "$task/init.pid") || continue
	# The end of a sandbox can kill its containers. And the id of a process that has ended may be in use again.
	if ! grep -q 'container-type":"sandbox' "$task/config.json" && grep -q "${task##*/}" "/proc/$pid/cgroup"; then
		set -- "$@" "$pid"
	fi
done
