# Run by nginx.rs in its own namespaces, next to the guide's guide.conf.
# shellcheck shell=bash
expect() { [ "$1" = "$2" ] || { echo "expected '$2', got '$1'" && false; }; }

ORAMA_MASTER_KEY="$(openssl rand -base64 32)" ORAMA_ADMIN_TOKEN="$(openssl rand -hex 32)"
export ORAMA_MASTER_KEY ORAMA_ADMIN_TOKEN ORAMA_API_URL=http://127.0.0.1:8080
orama node run --data-dir data --base-domain apps.test --trusted-proxies 127.0.0.1 --keep-alive-timeout 70s \
  --egress-allow 127.0.0.1 >node.log 2>&1 &
{
  echo "daemon off; master_process off; user root; pid nginx.pid; events {} http { access_log off; include guide.conf;"
  printf '%s_temp_path temp;\n' client_body proxy fastcgi uwsgi scgi
  echo "}"
} >nginx.conf
nginx -p "$PWD" -e stderr -c nginx.conf &
until curl -fso /dev/null "$ORAMA_API_URL/v1/health"; do sleep 0.1; done

ORAMA_TOKEN="$(orama namespace create shop --json | sed 's/.*"api_key":"\([^"]*\)".*/\1/')"
export ORAMA_TOKEN
mkdir site
printf 'name: site\npublic: true\nsite: true\ntimeout: 120\n' >site/function.yaml
cat >site/function.js <<'END'
export default {
  async fetch(request) {
    await new Promise((resolve) => setTimeout(resolve, 1000 * Number(request.headers.get("Wait"))));
    return new Response(`${request.url} ${request.client} ${(await request.arrayBuffer()).byteLength}`);
  },
};
END
orama function deploy site
head -c 2000000 /dev/zero >body
expect "$(curl -fsS --interface 127.0.0.7 -H 'Host: ns-shop.apps.test' -H 'X-Forwarded-For: 192.0.2.1' \
  -H "Wait: ${seconds:?}" --data-binary @body "$ORAMA_API_URL/a")" "http://ns-shop.apps.test/a 127.0.0.7 2000000"
read -r _ status _ < <(curl -siN -H "Authorization: Bearer $ORAMA_TOKEN" -H 'Connection: Upgrade' \
  -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' -H "Sec-WebSocket-Key: $(openssl rand -base64 16)" \
  "$ORAMA_API_URL/v1/pubsub/ws?topic=news")
expect "$status" 101

cp -r "${guests:?}/workers/pass-through" relay
printf 'wrangler: true\nsite: false\n' >relay/function.yaml
orama function deploy relay
node relay/cases.mjs nginx "$ORAMA_API_URL/v1/invoke/shop/relay"
