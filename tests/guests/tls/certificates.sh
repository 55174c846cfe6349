# Creates a CA, and a directory with the files `crt` and `key` for each test case.
# shellcheck shell=bash
ec=(-newkey ec -pkeyopt ec_paramgen_curve:P-256)
openssl req -x509 -nodes "${ec[@]}" -subj /CN=ca -keyout ca.key -out ca.crt
echo 'subjectAltName=IP:127.0.0.1,DNS:*.apps.localhost' >extensions
issue() { # NAME DAYS KEY_OPTIONS...
  mkdir "$1"
  openssl req -new -nodes "${@:3}" -subj "/CN=$1" -keyout "$1/key" |
    openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -days "$2" -extfile extensions -out "$1/crt"
  cat ca.crt >>"$1/crt"
}
issue first 10 "${ec[@]}"
issue second 20000 -newkey rsa:2048 # Dates after 2049 have another encoding.
issue expired 0 "${ec[@]}"
for copy in mismatched truncated windows; do cp -r second "$copy"; done
cp first/key mismatched/key
truncate -s -100 truncated/crt
for file in crt key; do sed 's/$/\r/' "second/$file" | iconv -t UTF-16 >"windows/$file"; done
issue p521 10 -newkey ec -pkeyopt ec_paramgen_curve:P-521
# The Latin-1 name that `openssl pkcs12` prints.
issue accents 30 "${ec[@]}"
for file in crt key; do
  printf 'Bag Attributes\n    friendlyName: caf\xe9\n%s\n' "$(cat "accents/$file")" >"accents/$file"
done
# Two files with byte-order marks. A parser would skip the second.
cp -r first joined
printf '\xef\xbb\xbf%s\n' "$(openssl x509 -in first/crt)" "$(cat ca.crt)" >joined/crt
ln -s first live
