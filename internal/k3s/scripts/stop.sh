unit=$1
section stop 60 systemctl stop "$unit"
# shellcheck disable=SC2154 # section sets code
if [ "$code" != 0 ]; then
	section kill 10 systemctl kill --signal=KILL "$unit"
	section again 20 systemctl stop "$unit"
fi
section disable 20 systemctl disable "$unit"
section unit 5 systemctl is-active "$unit"
