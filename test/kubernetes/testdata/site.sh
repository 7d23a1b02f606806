# The first process of a site's namespaces: it makes the mounts and the network, and then collects ended processes.
# Arguments: the site's folder, bin/deps, and the folder of these scripts. Guests see what is in shared.
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
mkdir -p /run/site "$1/lab" "$1/shared/deps" "$1/shared/scripts"
mount --bind "$1" /run/site
mount --bind -o ro "$2" /run/site/shared/deps
mount --bind -o ro "$3" /run/site/shared/scripts
# The guests' disks are in memory, so a slow disk cannot stall etcd.
mount -t tmpfs -o mode=755 tmpfs /run/site/lab
# systemd-nspawn leaves folders there when it is killed.
mount -t tmpfs tmpfs /tmp

# Three hosts, the controller, and the gateway. No route leads out of the site.
ip link set lo up
ip link add lan address 02:00:00:00:00:01 type bridge
for last in 254 1 2 3 201; do
	ip address add "10.77.0.$last/24" dev lan
done
ip link set lan up

# The gateway routes between the pods of the guests.
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 0 >/proc/sys/net/ipv4/conf/all/send_redirects
echo 0 >/proc/sys/net/ipv4/conf/lan/send_redirects
for last in $(seq 101 109); do
	ip route add "10.42.$last.0/24" via "10.77.0.$last"
done

# The client is no guest, so nothing reboots it.
ip netns add client
ip link add client type veth peer name eth0 netns client
ip link set client master lan up
ip -n client link set lo up
ip -n client link set eth0 up
ip -n client address add 10.77.0.250/24 dev eth0
ip -n client route add default via 10.77.0.254

echo ready
exec sh -c 'while :; do sleep 3600; done' "$1" >/dev/null 2>&1
