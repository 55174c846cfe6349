package main

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"time"

	"orama/fn"
)

var encode = base64.RawURLEncoding.EncodeToString

// cachedToken shares one token among all invocations. API keys can read the cache but not the secrets, so the token is
// encrypted with the secret that it was made from. A new secret gives a new token.
func cachedToken(secret string, create func() (token string, lifetime time.Duration, err error)) (string, error) {
	key := sha256.Sum256([]byte("token encryption " + secret))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return "", err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return "", err
	}
	name := "push-token:" + fingerprint(secret)
	read := func() string {
		var sealed []byte
		// A missing or damaged entry gives "".
		_, _ = fn.CacheGet(name, &sealed)
		token, _ := aead.Open(nil, nil, sealed, nil)
		return string(token)
	}
	if token := read(); token != "" {
		return token, nil
	}
	token, lifetime, err := create()
	if err != nil {
		return "", err
	}
	// Concurrent calls all use the token that was stored first.
	if isFirst, _ := fn.CacheSetIfAbsent(name, aead.Seal(nil, nil, []byte(token), nil), lifetime); !isFirst {
		if first := read(); first != "" {
			return first, nil
		}
	}
	return token, nil
}

func fingerprint(text string) string {
	digest := sha256.Sum256([]byte(text))
	return encode(digest[:16])
}

// parseKey returns the private key of a PEM file, or nil.
func parseKey(text string) any {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil
	}
	key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
	return key
}

func signJWT(header, claims map[string]any, sign func(digest []byte) ([]byte, error)) (string, error) {
	headerJSON, _ := json.Marshal(header)
	claimsJSON, _ := json.Marshal(claims)
	signed := encode(headerJSON) + "." + encode(claimsJSON)
	digest := sha256.Sum256([]byte(signed))
	signature, err := sign(digest[:])
	return signed + "." + encode(signature), err
}
