# Lists the network policies of all kinds. Unlike kubectl api-resources, the list of definitions works while metrics-server is down.
definitions=$(timeout -k 1 15 k3s kubectl get customresourcedefinitions --no-headers) || exit
kinds=networkpolicies.networking.k8s.io
for name in $definitions; do
	case $name in *networkpolicies.*) kinds=$kinds,$name ;; esac
done
timeout -k 1 15 k3s kubectl get "$kinds" -A -o json
