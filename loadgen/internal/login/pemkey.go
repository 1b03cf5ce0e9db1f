package login

import (
	"bytes"
	"crypto"
	"crypto/cipher"
	"crypto/des"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"unicode/utf16"

	"github.com/youmark/pkcs8" // decrypts PBES2, the default of OpenSSL
)

// decodePEMKey decodes a PKCS #1, SEC 1 or PKCS #8 key, which may be encrypted.
func decodePEMKey(block *pem.Block, findPassword func() string) (key crypto.PrivateKey, err error) {
	if block.Type != "ENCRYPTED PRIVATE KEY" && block.Headers["DEK-Info"] == "" {
		return parseKey(block.Bytes)
	}
	password := findPassword()
	if password == "" {
		return nil, wrongPassword(keyPassword)
	}
	if key, err = decryptKey(block, password); err != nil { // a wrong password yields bytes that are not a key
		return nil, fmt.Errorf("cannot decrypt the key: %s is wrong, or the encryption is not supported and "+
			"the key must be converted with openssl pkcs8 -topk8", keyPassword)
	}
	return key, nil
}

func parseKey(der []byte) (crypto.PrivateKey, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, nil
	}
	return nil, errors.New("the private key is damaged, or is not an RSA, EC or Ed25519 key")
}

// tripleDESScheme identifies the encryption of openssl pkcs8 -v1 PBE-SHA1-3DES. Kafka's Java client cannot decrypt
// the default encryption of OpenSSL on most Java versions, so its users have keys in this form.
var tripleDESScheme = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 1, 3}

func decryptKey(block *pem.Block, password string) (key crypto.PrivateKey, err error) {
	defer func() {
		if recover() != nil { // crypto/cipher panics if a damaged key has an incomplete block or IV
			err = errors.New("the key is damaged")
		}
	}()
	if block.Headers["DEK-Info"] != "" {
		//lint:ignore SA1019 The format is weak, but librdkafka accepts it and older OpenSSL writes it by default.
		der, err := x509.DecryptPEMBlock(block, []byte(password))
		if err != nil {
			return nil, err
		}
		return parseKey(der)
	}
	var info struct {
		Scheme struct {
			ID     asn1.ObjectIdentifier
			Params struct {
				Salt       []byte
				Iterations int
			}
		}
		Data []byte
	}
	if _, err := asn1.Unmarshal(block.Bytes, &info); err != nil || !info.Scheme.ID.Equal(tripleDESScheme) {
		return pkcs8.ParsePKCS8PrivateKey(block.Bytes, []byte(password))
	}
	salt, rounds := info.Scheme.Params.Salt, info.Scheme.Params.Iterations
	c, err := des.NewTripleDESCipher(derive(1, salt, password, rounds)[:24])
	if err != nil {
		return nil, err
	}
	cipher.NewCBCDecrypter(c, derive(2, salt, password, rounds)[:des.BlockSize]).CryptBlocks(info.Data, info.Data)
	return x509.ParsePKCS8PrivateKey(info.Data) // ignores the padding
}

// derive returns 40 bytes of the key derivation in RFC 7292, appendix B.2, which go-pkcs12 does not export. The purpose
// is 1 for a key and 2 for an IV.
func derive(purpose byte, salt []byte, password string, rounds int) (out []byte) {
	const size = sha1.BlockSize
	fill := func(b []byte) []byte { return bytes.Repeat(b, size)[:(len(b)+size-1)/size*size] }
	var wide []byte
	for _, u := range utf16.Encode([]rune(password + "\x00")) {
		wide = append(wide, byte(u>>8), byte(u))
	}
	input := append(fill(salt), fill(wide)...)
	for range 2 {
		sum := sha1.Sum(append(fill([]byte{purpose}), input...))
		for range rounds - 1 {
			sum = sha1.Sum(sum[:])
		}
		out = append(out, sum[:]...)
		for at := 0; at < len(input); at += size { // add the repeated sum and 1 to each block, as big-endian numbers
			for i, carry := size-1, 1; i >= 0; i-- {
				carry += int(input[at+i]) + int(sum[i%len(sum)])
				input[at+i], carry = byte(carry), carry>>8
			}
		}
	}
	return out
}
