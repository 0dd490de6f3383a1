apiVersion: v1
kind: Config
current-context: guest
contexts:
  - { name: guest, context: { cluster: guest, user: admin } }
clusters:
  - name: guest
    cluster: { server: "https://10.0.0.1:6443", certificate-authority: /opt/node/certificate.pem }
users:
  - { name: admin, user: { token: admin } }
