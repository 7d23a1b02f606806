# shellcheck shell=sh
# Gives a container its address, and the bridge, VXLAN and routes that flannel would make for its pods.
# Arguments: the first three numbers of the addresses, its own last number, and that of the other Node.
set -eu
net=$1 own=$2 other=$3
# As on a wire, TCP is cut into packets before it leaves. A virtual link passes large segments whatever its MTU is.
ip link set host0 gso_max_segs 1 up
ip address add "$net.$own/24" dev host0 noprefixroute
# As behind a router that clamps the MSS, the Nodes' own connections survive a small MTU. The pods' do not.
ip route add "$net.0/24" dev host0 advmss 1300
ip route add default via "$net.254"
echo 1 >/proc/sys/net/ipv4/ip_forward
# The archive names the resolver of the machine that made it.
echo "nameserver 127.0.0.1" >/etc/resolv.conf

ip link add flannel.1 mtu 1450 type vxlan id 1 dstport 8472 local "$net.$own" remote "$net.$other" dev host0
ip address add "10.42.$own.0/32" dev flannel.1
ip link set flannel.1 up
ip route add "10.42.$other.0/24" via "10.42.$other.0" dev flannel.1 onlink
mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/10-pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "mtu": 1450, "isDefaultGateway": true,
  "ipam": {"type": "host-local", "subnet": "10.42.$own.0/24"}}]}
END
