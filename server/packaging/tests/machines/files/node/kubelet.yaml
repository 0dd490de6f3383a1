apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: systemd
clusterDNS: [10.0.0.1]
clusterDomain: cluster.local
resolvConf: ""
tlsCertFile: certificate.pem
tlsPrivateKeyFile: key.pem
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
