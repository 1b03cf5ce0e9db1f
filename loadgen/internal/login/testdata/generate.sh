#!/bin/sh
# Writes the test certificates and key stores with the tools that users have. The keys protect nothing.
# The root CA signs the broker's certificate and an intermediate CA, which signs the client's certificate.
set -eu
cd "$(dirname "$0")"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
rm -f ./*.jks ./*.p12
cat >"$tmp/ca.cnf" <<END
[ca]
default_ca=test
[test]
database=$tmp/index
new_certs_dir=$tmp
rand_serial=yes
default_md=sha256
policy=names
copy_extensions=copy
[names]
commonName=supplied
END
touch "$tmp/index"
# issue NAME ISSUER EXTENSION writes a certificate whose validity does not depend on today's date.
issue() {
	openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -addext "$3" \
		-keyout "$tmp/$1.key" -out "$tmp/request"
	signer="-cert=$tmp/$2.crt"
	[ "$1" != "$2" ] || signer=-selfsign
	openssl ca -batch -notext -config "$tmp/ca.cnf" "$signer" -keyfile "$tmp/$2.key" -in "$tmp/request" \
		-startdate 20200101000000Z -enddate 21200101000000Z -out "$tmp/$1.crt"
}
issue root root basicConstraints=CA:true
issue middle root basicConstraints=CA:true
issue broker root subjectAltName=DNS:broker.test,IP:127.0.0.1
issue client middle extendedKeyUsage=clientAuth
cp "$tmp/root.crt" ca.pem
cat "$tmp/broker.crt" "$tmp/broker.key" >broker.pem
cat "$tmp/client.crt" "$tmp/middle.crt" >client.pem

key=$tmp/client.key
openssl pkcs8 -topk8 -in "$key" -passout pass:s3cret-key -out aes.key
openssl pkcs8 -topk8 -in "$key" -passout pass:s3cret-key -v1 PBE-SHA1-3DES -out 3des.key
openssl ec -in "$key" -passout pass:s3cret-key -aes128 -out legacy.key
openssl pkcs12 -export -in client.pem -inkey "$key" -name client -passout pass:s3cret-store -out openssl.p12
openssl pkcs12 -export -in client.pem -inkey "$key" -legacy -passout pass:s3cret-store -out legacy.p12

for store in JKS:jks PKCS12:p12; do
	type=${store%:*} suffix=${store#*:}
	keytool -importcert -noprompt -alias root -file ca.pem -keystore "trust.$suffix" -storetype "$type" \
		-storepass s3cret-store
	cp "trust.$suffix" "client.$suffix" # as in Kafka's guide, the key store also contains the CA
	keytool -importkeystore -srckeystore openssl.p12 -srcstorepass s3cret-store -destkeystore "client.$suffix" \
		-deststoretype "$type" -deststorepass s3cret-store
done
keytool -keypasswd -alias client -keystore client.jks -storepass s3cret-store -new s3cret-key
