#!/bin/bash
# Makes the guest a Kubernetes cluster of one node. The node's disk is mounted at /opt/node.
# One token has all permissions, and one key serves all purposes: the guest has no network device.
set -euo pipefail
cd /opt/node

ADDRESS=10.0.0.1
PODS=10.244.0.0/24
KUBECONFIG=/opt/node/kubeconfig.yaml

# Runs a command as a service of the same name, so that its log is in the journal.
start() {
    systemd-run --quiet --same-dir --unit "node-$1" "$@"
}

create_network() {
    modprobe --all br_netfilter overlay
    echo 1 > /proc/sys/net/ipv4/ip_forward
    ip address add "$ADDRESS/32" dev lo
    ip route add default dev lo src "$ADDRESS"
    printf 'nameserver %s\nsearch pinfold.svc.cluster.local\n' "$ADDRESS" > /etc/resolv.conf
}

create_credentials() {
    openssl req -x509 -quiet -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=guest \
        -addext "subjectAltName=IP:$ADDRESS" -keyout key.pem -out certificate.pem
    echo 'admin,admin,1,system:masters' > tokens.csv
    install -D "$KUBECONFIG" ~/.kube/config
}

start_runtime() {
    start containerd --config containerd.toml
    for image in images/*.tar; do
        ctr --namespace k8s.io images import "$image"
    done
}

start_control_plane() {
    local key=(--tls-cert-file certificate.pem --tls-private-key-file key.pem)
    local client=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)

    start etcd --data-dir /run/etcd --log-level error --heartbeat-interval 500 --election-timeout 2500
    start kube-apiserver "${key[@]}" --etcd-servers http://127.0.0.1:2379 \
        --advertise-address "$ADDRESS" --service-cluster-ip-range 10.96.0.0/24 \
        --token-auth-file tokens.csv --kubelet-preferred-address-types InternalIP \
        --service-account-issuer https://guest --service-account-key-file certificate.pem \
        --service-account-signing-key-file key.pem
    curl --silent --fail --retry 120 --retry-delay 1 --retry-all-errors --cacert certificate.pem \
        --oauth2-bearer admin "https://$ADDRESS:6443/readyz"

    start kube-controller-manager "${client[@]}"
    start kube-scheduler "${client[@]}"
}

start_node() {
    start kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$ADDRESS"
    start coredns -conf Corefile
    kubectl wait --for create --timeout 2m node/guest
    start kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr "$PODS"
    kubectl wait --for condition=Ready --timeout 2m node/guest
}

ln --symbolic /opt/node/bin/* /usr/bin
create_network
create_credentials
start_runtime
start_control_plane
start_node
kubectl create --filename volumes.yaml
