keep=$1
names=$(timeout -k 1 20 k3s kubectl -n kube-system get secrets -o name --request-timeout=15s) || exit 1
for name in $names; do
	case $name in
	"secret/$keep") ;;
	secret/*.node-password.k3s) timeout -k 1 20 k3s kubectl -n kube-system delete "$name" --ignore-not-found --timeout=15s || exit 1 ;;
	esac
done
