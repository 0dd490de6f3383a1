#!/bin/sh
# Makes the stores in this folder anew.
set -e
cd "$(dirname "$0")"
rm -f ./*.p12 ./*.jks ./*.jceks ./*.pem
new_key() {
    keytool -genkeypair -storepass pinfold -keypass pinfold -keyalg EC -groupname secp256r1 \
        -validity 36500 "$@"
}
new_key -alias ca -keystore ca.p12 -dname "CN=Test Authority" -ext bc:c
keytool -exportcert -rfc -alias ca -keystore ca.p12 -storepass pinfold >ca.pem
for name in server client; do
    new_key -alias $name -keystore $name.p12 \
        -dname "CN=$name, OU=Tests, O=\"Pinfold, Limited\", C=XX"
    keytool -certreq -alias $name -keystore $name.p12 -storepass pinfold |
        keytool -gencert -rfc -alias ca -keystore ca.p12 -storepass pinfold -validity 36500 \
            -ext san=dns:localhost,ip:127.0.0.1 >$name.crt
    keytool -importcert -noprompt -alias ca -file ca.pem -keystore $name.p12 -storepass pinfold
    keytool -importcert -noprompt -alias $name -file $name.crt -keystore $name.p12 -storepass pinfold
    keytool -delete -alias ca -keystore $name.p12 -storepass pinfold
    keytool -importkeystore -srckeystore $name.p12 -srcstorepass pinfold -noprompt \
        -destkeystore $name.jks -deststoretype JKS -deststorepass pinfold
    openssl pkcs12 -in $name.p12 -passin pass:pinfold -nodes -nocerts 2>/dev/null |
        openssl pkcs8 -topk8 -v2 aes-256-cbc -passout pass:pinfold >$name.key
    cat $name.key $name.crt ca.pem >$name.pem
done
# As openssl writes them, today and twenty years ago.
openssl pkcs12 -export -in client.pem -passin pass:pinfold -out openssl.p12 -passout pass:pinfold
openssl pkcs12 -export -legacy -in client.pem -passin pass:pinfold -out legacy.p12 \
    -passout pass:pinfold
rm ./*.crt ./*.key ca.p12
keytool -importcert -noprompt -alias ca -file ca.pem -keystore trust.p12 -storepass pinfold
keytool -importcert -noprompt -alias ca -file ca.pem -keystore trust.jks -storetype JKS \
    -storepass pinfold
keytool -importcert -noprompt -alias ca -file ca.pem -keystore trust.jceks -storetype JCEKS \
    -storepass pinfold
# A certificate of the first version of X.509, which has no extensions, and who signed it.
request() {
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes "$@"
}
request -x509 -keyout ca.key -out version1-authority.pem -days 36500 -subj "/CN=Old CA"
request -keyout leaf.key -out leaf.csr -subj "/O=Pinfold/CN=old"
openssl x509 -req -in leaf.csr -CA version1-authority.pem -CAkey ca.key -days 36500 \
    -set_serial 2 -out leaf.crt
cat leaf.key leaf.crt >version1.pem
rm ca.key leaf.key leaf.csr leaf.crt
# The key encryption of `openssl req` in OpenSSL 3.0, an older one, and OpenSSL's trust settings.
encrypt() {
    openssl pkcs8 -topk8 -in client.pem -passin pass:pinfold -passout pass:pinfold "$@"
}
encrypt -v2 des3 -out client-des3.key
encrypt -v1 PBE-SHA1-3DES -out client-pbes1.key
openssl x509 -in ca.pem -addtrust clientAuth -out ca-trusted.pem
