# Run by tls.rs in its own namespaces, next to the guide's orama.env, Caddyfile and custom-domain.
# shellcheck shell=bash
expect() { [ "$1" = "$2" ] || { echo "expected '$2', got '$1'" && false; }; }
get() { curl -fsS "$@"; }
# Caddy issues certificates in the background.
wait_for_certificate() { until curl -so /dev/null "https://$1/v1/health"; do sleep 0.1; done; }

caddy version
# Override /etc/hosts, only within this mount namespace.
echo 127.0.0.1 localhost api.example.com ns-{shop,other}.apps.example.com {,www.}shop.example >hosts
mount --bind hosts /etc/hosts

set -a
ORAMA_API_URL=http://127.0.0.1:6001
. ./orama.env
ORAMA_MASTER_KEY="$(openssl rand -base64 32)" ORAMA_ADMIN_TOKEN="$(openssl rand -hex 32)"
set +a
orama node run --data-dir data --egress-allow 127.0.0.1 >node.log 2>&1 &
caddy validate --adapter caddyfile --config Caddyfile >caddy.log 2>&1
caddy run --config Caddyfile >caddy.log 2>&1 &
root="$HOME/.local/share/caddy/pki/authorities/local/root.crt"
until curl -so /dev/null --cacert "$root" https://api.example.com; do sleep 0.1; done
expect "$(curl -s https://api.example.com || echo "$?")" 60 # The machine does not trust the CA.

export SSL_CERT_FILE="$root" CURL_CA_BUNDLE="$root"
orama cluster status --wait
orama cluster check --through https://api.example.com
expect "$(ss -Hltn '( sport = 6001 or sport = 9090 )' | awk '{print $4}' | sort | xargs)" "127.0.0.1:6001 127.0.0.1:9090"

ORAMA_TOKEN="$(orama namespace create shop --json | sed 's/.*"api_key":"\([^"]*\)".*/\1/')"
export ORAMA_TOKEN
mkdir -p site/public
printf 'name: site\npublic: true\nsite: true\nstream: true\n' >site/function.yaml
echo welcome >site/public/index.html
cat >site/function.js <<'END'
export default {
  async fetch(request) {
    if (request.url.endsWith("/events")) {
      const start = async (controller) => {
        controller.enqueue(new TextEncoder().encode("first\n"));
        await new Promise((resolve) => setTimeout(resolve, 20000));
      };
      return new Response(new ReadableStream({ start }));
    }
    const body = await request.arrayBuffer();
    return new Response(`${request.url} ${request.headers.get("X-Forwarded-For")} ${request.client} ${body.byteLength}`);
  },
};
END
ORAMA_API_URL=https://api.example.com orama function deploy site
expect "$(get https://ns-shop.apps.example.com/)" welcome
expect "$(curl -s https://ns-other.apps.example.com/ || echo "$?")" 35 # The handshake fails.

expect "$(curl -s https://shop.example/ || echo "$?")" 35
orama domain add shop.example --namespace shop
expect "$(get -L http://shop.example/)" welcome # Without a reload.
for host in api.example.com shop.example; do
  expect "$(curl -sw '%{http_code}' -H "Authorization: Bearer $ORAMA_ADMIN_TOKEN" "https://$host/v1/admin/namespaces")" 403
done

cp -r "${guests:?}/workers/pass-through" relay
printf 'wrangler: true\nsite: false\n' >relay/function.yaml
orama function deploy relay
NODE_EXTRA_CA_CERTS="$root" node relay/cases.mjs caddy https://api.example.com/v1/invoke/shop/relay

cat custom-domain >>Caddyfile
caddy reload --config Caddyfile
wait_for_certificate www.shop.example
expect "$(get -Lo /dev/null -w '%{url_effective} %{http_version}' http://www.shop.example/)" "https://shop.example/ 2"
head -c 2000000 /dev/zero >body
expect "$(get --interface 127.0.0.7 -H 'X-Forwarded-For: 192.0.2.1' --data-binary @body https://shop.example/a)" \
  "https://shop.example/a 127.0.0.7 127.0.0.7 2000000"
# The first line arrives while the function still runs.
read -rt 15 line < <(get -N https://shop.example/events)
expect "$line" first
