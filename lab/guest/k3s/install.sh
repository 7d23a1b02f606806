#!/bin/sh
# The lab's stand-in for k3s's install script. It follows the official one in
# order, variables, files and messages (k3s.io); none of its text is
# taken from there. It downloads only from an address on the lab's WAN. For
# GitHub itself, it makes up the release of the version asked for.
set -e
set -o noglob

INSTALL_K3S_ARTIFACT_URL=${INSTALL_K3S_ARTIFACT_URL:-https://github.com/k3s-io/k3s/releases/download}

info() { echo '[INFO] ' "$@"; }
warn() { echo '[WARN] ' "$@" >&2; }
fatal() { echo '[ERROR] ' "$@" >&2; exit 1; }

verify_system() {
    if [ -x /bin/systemctl ] || type systemctl > /dev/null 2>&1; then
        return
    fi
    fatal 'Can not find systemd or openrc to use as a process supervisor for k3s'
}

verify_k3s_url() {
    case "${K3S_URL}" in
        "") ;;
        https://*) ;;
        *) fatal "Only https:// URLs are supported for K3S_URL (have ${K3S_URL})" ;;
    esac
}

# quote puts one argument of the command into the unit file.
quote() { printf "'%s'" "$(printf '%s' "$1" | sed "s/'/'\\\\''/g")"; }

setup_env() {
    case "$1" in
        (-*|"")
            if [ -z "${K3S_URL}" ]; then
                CMD_K3S=server
            else
                if [ -z "${K3S_TOKEN}" ] && [ -z "${K3S_TOKEN_FILE}" ]; then
                    fatal "Defaulted k3s exec command to 'agent' because K3S_URL is defined, but K3S_TOKEN or K3S_TOKEN_FILE is not defined."
                fi
                CMD_K3S=agent
            fi
            ;;
        (*)
            CMD_K3S=$1
            shift
            ;;
    esac
    verify_k3s_url
    CMD_K3S_EXEC=$CMD_K3S
    CMD_ARGS=
    for arg in "$@"; do
        CMD_ARGS="${CMD_ARGS}	$(quote "$arg") \\
"
    done
    if [ -n "${INSTALL_K3S_NAME}" ]; then
        SYSTEM_NAME=k3s-${INSTALL_K3S_NAME}
    elif [ "${CMD_K3S}" = server ]; then
        SYSTEM_NAME=k3s
    else
        SYSTEM_NAME=k3s-${CMD_K3S}
    fi
    case "${SYSTEM_NAME}" in
        *[!a-zA-Z0-9_.-]*) fatal "Invalid characters for system name: ${SYSTEM_NAME}" ;;
    esac
    SUDO=sudo
    if [ "$(id -u)" -eq 0 ]; then
        SUDO=
    fi
    BIN_DIR=/usr/local/bin
    if [ -n "${INSTALL_K3S_BIN_DIR}" ]; then
        BIN_DIR=${INSTALL_K3S_BIN_DIR}
    fi
    SYSTEMD_DIR=${INSTALL_K3S_SYSTEMD_DIR:-/etc/systemd/system}
    UNINSTALL_K3S_SH=${BIN_DIR}/${SYSTEM_NAME}-uninstall.sh
    KILLALL_K3S_SH=${BIN_DIR}/k3s-killall.sh
    SERVICE_K3S=${SYSTEM_NAME}.service
    FILE_K3S_SERVICE=${SYSTEMD_DIR}/${SERVICE_K3S}
    FILE_K3S_ENV=${SYSTEMD_DIR}/${SERVICE_K3S}.env
    PRE_INSTALL_HASHES=$(get_installed_hashes)
}

get_installed_hashes() {
    for file in ${BIN_DIR}/k3s ${FILE_K3S_SERVICE} ${FILE_K3S_ENV}; do
        if [ -f "$file" ]; then
            $SUDO sha256sum "$file"
        fi
    done
}

can_skip_download_binary() {
    [ "${INSTALL_K3S_SKIP_DOWNLOAD}" = true ] || [ "${INSTALL_K3S_SKIP_DOWNLOAD}" = binary ]
}

verify_k3s_is_executable() {
    if [ ! -x "${BIN_DIR}/k3s" ]; then
        fatal "Executable k3s binary not found at ${BIN_DIR}/k3s"
    fi
}

hash_of() { sha256sum "$1" | cut -d ' ' -f 1; }

# download writes the file $2 of the release to $1.
download() {
    case "${INSTALL_K3S_ARTIFACT_URL} ${VERSION_K3S} $2" in
        https://github.com/*" "v[0-9]*+k3s[0-9]*" k3s") echo "#!hl-lab-k3s ${VERSION_K3S}" > "$1" ;;
        https://github.com/*" "v[0-9]*+k3s[0-9]*) echo "$(echo "#!hl-lab-k3s ${VERSION_K3S}" | hash_of -)  k3s" > "$1" ;;
        *) curl -o "$1" -sfL "${INSTALL_K3S_ARTIFACT_URL}/${VERSION_K3S}/$2" || fatal 'Download failed' ;;
    esac
}

download_and_verify() {
    if can_skip_download_binary; then
        info 'Skipping k3s download and verify'
        verify_k3s_is_executable
        return
    fi
    case "$(uname -m)" in
        amd64|x86_64) ARCH=amd64 ;;
        *) fatal "Unsupported architecture $(uname -m)" ;;
    esac
    if ! type curl > /dev/null 2>&1 && ! type wget > /dev/null 2>&1; then
        fatal 'Can not find curl or wget for downloading files'
    fi
    if [ -n "${INSTALL_K3S_VERSION}" ]; then
        VERSION_K3S=${INSTALL_K3S_VERSION}
        info "Using ${VERSION_K3S} as release"
    else
        info "Finding release for channel ${INSTALL_K3S_CHANNEL:-stable}"
        # No network: the lab's stable channel holds one release.
        VERSION_K3S=v1.35.0+k3s1
        info "Using ${VERSION_K3S} as release"
    fi
    TMP_BIN=$(mktemp)
    info "Downloading hash ${INSTALL_K3S_ARTIFACT_URL}/${VERSION_K3S}/sha256sum-${ARCH}.txt"
    download "${TMP_BIN}" "sha256sum-${ARCH}.txt"
    published=$(grep ' k3s$' "${TMP_BIN}" | cut -d ' ' -f 1)
    if [ -x "${BIN_DIR}/k3s" ] && [ "$(hash_of "${BIN_DIR}/k3s")" = "$published" ]; then
        info 'Skipping binary downloaded, installed k3s matches hash'
        rm -f "${TMP_BIN}"
        return
    fi
    info "Downloading binary ${INSTALL_K3S_ARTIFACT_URL}/${VERSION_K3S}/k3s"
    download "${TMP_BIN}" k3s
    info 'Verifying binary download'
    got=$(hash_of "${TMP_BIN}")
    [ "$got" = "$published" ] || fatal "Download sha256 does not match $published, got $got"
    info "Installing k3s to ${BIN_DIR}/k3s"
    chmod 755 "${TMP_BIN}"
    $SUDO chown root:root "${TMP_BIN}"
    $SUDO mv -f "${TMP_BIN}" "${BIN_DIR}/k3s"
}

# A guest with SELinux needs the package k3s-selinux. INSTALL_K3S_SKIP_DOWNLOAD=true
# skips that too, and binary does not.
setup_selinux() {
    policy=/usr/share/selinux/packages/k3s.pp
    if [ "${INSTALL_K3S_SKIP_DOWNLOAD}" = true ] || [ "${INSTALL_K3S_SKIP_DOWNLOAD}" = selinux ] || [ ! -d /usr/share/selinux ]; then
        info 'Skipping installation of SELinux RPM'
    else
        $SUDO mkdir -p /usr/share/selinux/packages
        $SUDO touch $policy
    fi
    if [ ! -f $policy ] && grep -qs '^SELINUX=enforcing' /etc/selinux/config; then
        fatal "Failed to apply container_runtime_exec_t to ${BIN_DIR}/k3s"
    fi
}

create_symlinks() {
    [ "${INSTALL_K3S_BIN_DIR_READ_ONLY}" = true ] && return
    [ "${INSTALL_K3S_SYMLINK}" = skip ] && return
    for cmd in kubectl crictl ctr; do
        if [ ! -e "${BIN_DIR}/${cmd}" ] || [ "${INSTALL_K3S_SYMLINK}" = force ]; then
            which_cmd=$(command -v "${cmd}" 2>/dev/null || true)
            if [ -z "${which_cmd}" ] || [ "${INSTALL_K3S_SYMLINK}" = force ]; then
                info "Creating ${BIN_DIR}/${cmd} symlink to k3s"
                $SUDO ln -sf k3s "${BIN_DIR}/${cmd}"
            else
                info "Skipping ${BIN_DIR}/${cmd} symlink to k3s, command exists in PATH at ${which_cmd}"
            fi
        else
            info "Skipping ${BIN_DIR}/${cmd} symlink to k3s, already exists"
        fi
    done
}

create_killall() {
    [ "${INSTALL_K3S_BIN_DIR_READ_ONLY}" = true ] && return
    info "Creating killall script ${KILLALL_K3S_SH}"
    $SUDO tee "${KILLALL_K3S_SH}" >/dev/null << \EOF
#!/bin/sh
[ $(id -u) -eq 0 ] || exec sudo $0 $@

for service in /etc/systemd/system/k3s*.service; do
    [ -s $service ] && systemctl stop $(basename $service)
done
pkill -KILL -x kube-vip
for task in /run/k3s/containerd/*/k8s.io/*; do
    if [ -e "$task" ]; then echo "killed ${task##*/}" >> /var/log/ended-containers; fi
done
rm -rf /run/k3s
for tables in iptables ip6tables; do
    $tables-save | grep -v KUBE- | grep -v CNI- | grep -iv flannel | $tables-restore
done
# What Cilium leaves can cut a machine off its network (k3s#8347). Here it always does.
for link in cilium_host cilium_net cilium_vxlan; do
    if ip link show $link >/dev/null 2>&1; then ip route flush all; fi
done
if { iptables-save; ip6tables-save; } | grep -qi cilium; then ip route flush all; fi
exit 0
EOF
    $SUDO chmod 755 "${KILLALL_K3S_SH}"
    $SUDO chown root:root "${KILLALL_K3S_SH}"
}

create_uninstall() {
    [ "${INSTALL_K3S_BIN_DIR_READ_ONLY}" = true ] && return
    info "Creating uninstall script ${UNINSTALL_K3S_SH}"
    $SUDO tee "${UNINSTALL_K3S_SH}" >/dev/null << EOF
#!/bin/sh
set -x
[ \$(id -u) -eq 0 ] || exec sudo \$0 \$@

${KILLALL_K3S_SH}

systemctl disable ${SYSTEM_NAME}
systemctl reset-failed ${SYSTEM_NAME}
systemctl daemon-reload

rm -f ${FILE_K3S_SERVICE}
rm -f ${FILE_K3S_ENV}

remove_uninstall() {
    rm -f ${UNINSTALL_K3S_SH}
}
trap remove_uninstall EXIT

if (ls ${SYSTEMD_DIR}/k3s*.service || ls /etc/init.d/k3s*) >/dev/null 2>&1; then
    set +x; echo 'Additional k3s services installed, skipping uninstall of k3s'; set -x
    exit
fi

for cmd in kubectl crictl ctr; do
    if [ -L ${BIN_DIR}/\$cmd ]; then
        rm -f ${BIN_DIR}/\$cmd
    fi
done

rm -rf /etc/rancher/k3s
rm -rf /run/k3s
rm -rf /run/flannel
rm -rf /var/lib/rancher/k3s
rm -rf /var/lib/kubelet
rm -f ${BIN_DIR}/k3s
rm -f ${KILLALL_K3S_SH}
EOF
    $SUDO chmod 755 "${UNINSTALL_K3S_SH}"
    $SUDO chown root:root "${UNINSTALL_K3S_SH}"
}

systemd_disable() {
    $SUDO systemctl disable "${SYSTEM_NAME}" >/dev/null 2>&1 || true
    $SUDO rm -f "${FILE_K3S_SERVICE}" || true
    $SUDO rm -f "${FILE_K3S_ENV}" || true
}

create_env_file() {
    info "env: Creating environment file ${FILE_K3S_ENV}"
    $SUDO touch "${FILE_K3S_ENV}"
    $SUDO chmod 0600 "${FILE_K3S_ENV}"
    env | grep '^K3S_' | $SUDO tee "${FILE_K3S_ENV}" >/dev/null
    env | grep -E -i '^(NO|HTTP|HTTPS)_PROXY' | $SUDO tee -a "${FILE_K3S_ENV}" >/dev/null
}

create_systemd_service_file() {
    info "systemd: Creating service file ${FILE_K3S_SERVICE}"
    $SUDO tee "${FILE_K3S_SERVICE}" >/dev/null << EOF
[Unit]
Description=Lightweight Kubernetes
Documentation=https://k3s.io
Wants=network-online.target
After=network-online.target

[Install]
WantedBy=multi-user.target

[Service]
Type=notify
EnvironmentFile=-/etc/default/%N
EnvironmentFile=-/etc/sysconfig/%N
EnvironmentFile=-${FILE_K3S_ENV}
KillMode=process
Delegate=yes
User=root
# Having non-zero Limit*s causes performance problems due to accounting overhead
# in the kernel. We recommend using cgroups to do container-local accounting.
LimitNOFILE=1048576
LimitNPROC=infinity
LimitCORE=infinity
TasksMax=infinity
TimeoutStartSec=0
Restart=always
RestartSec=5s
ExecStartPre=-/sbin/modprobe br_netfilter
ExecStartPre=-/sbin/modprobe overlay
ExecStart=${BIN_DIR}/k3s \\
    ${CMD_K3S_EXEC} \\
${CMD_ARGS}
EOF
}

service_enable_and_start() {
    if [ "${INSTALL_K3S_SKIP_ENABLE}" = true ]; then
        return
    fi
    info "systemd: Enabling ${SYSTEM_NAME} unit"
    $SUDO systemctl enable "${FILE_K3S_SERVICE}" >/dev/null
    $SUDO systemctl daemon-reload >/dev/null

    if [ "${INSTALL_K3S_SKIP_START}" = true ]; then
        return
    fi
    POST_INSTALL_HASHES=$(get_installed_hashes)
    if [ "${PRE_INSTALL_HASHES}" = "${POST_INSTALL_HASHES}" ] && [ "${INSTALL_K3S_FORCE_RESTART}" != true ]; then
        info 'No change detected so skipping service start'
        return
    fi
    for tables in iptables ip6tables; do
        $SUDO $tables-save | grep -v KUBE- | grep -iv flannel | $SUDO $tables-restore
    done
    info "systemd: Starting ${SYSTEM_NAME}"
    $SUDO systemctl restart "${SYSTEM_NAME}"
}

# The words of INSTALL_K3S_EXEC come before the script's own arguments.
eval set -- "${INSTALL_K3S_EXEC}" '"$@"'

verify_system
setup_env "$@"
download_and_verify
setup_selinux
create_symlinks
create_killall
create_uninstall
systemd_disable
create_env_file
create_systemd_service_file
service_enable_and_start
