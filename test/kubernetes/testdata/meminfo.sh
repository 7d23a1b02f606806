# Writes the /proc/meminfo of the quick start's guests. The server has 3 GiB available. Argument: the GiB that the worker uses.
# MemTotal stays the machine's, because the kubelet subtracts the machine's use from it.
total=$(awk '/^MemTotal:/ {print $2}' /proc/meminfo)
gib=1048576

set_available() {
	mkdir -p "/run/guests/$1"
	sed "s/^MemAvailable:.*/MemAvailable: $2 kB/" /proc/meminfo >"/run/guests/$1/meminfo"
}
set_available server-1 $((3 * gib))
set_available worker-1 $((total - $1 * gib))
