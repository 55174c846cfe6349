//! Makes the connection string of a Hyperdrive binding ask for TLS. On Cloudflare that is a matter of course, so Workers
//! do not ask for it. Scripts that were built before 0.4 pass the secret to their driver as it is.

use orama_proto::SecretName;
use orama_proto::function::FunctionVersion;
use zeroize::Zeroizing;

pub(super) fn is_binding(function: &FunctionVersion, name: &SecretName) -> bool {
    let origin = function.spec.options.origin.as_ref();
    let kind = origin.and_then(|origin| origin.bindings.as_ref()?.get(name.as_str()));
    kind.is_some_and(|kind| kind == "hyperdrive")
}

pub(super) fn with_tls(url: Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> {
    let query = url.splitn(2, |byte| *byte == b'?').nth(1);
    let mut parameters = query.unwrap_or_default().split(|byte| *byte == b'&');
    if !url.starts_with(b"postgres")
        || parameters.any(|it| it.starts_with(b"sslmode=") || it.starts_with(b"ssl="))
    {
        return url;
    }
    let separator: &[u8] = if query.is_some() { b"&" } else { b"?" };
    Zeroizing::new([url.trim_ascii_end(), separator, b"sslmode=require"].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_url_without_a_choice_gets_tls() {
        for (url, added) in [
            ("postgres://a:b@c/d", "?sslmode=require"),
            ("postgresql://c/d?application_name=x", "&sslmode=require"),
            ("postgres://c/d?a=b&sslmode=disable", ""),
            ("not a URL", ""),
        ] {
            let changed = with_tls(Zeroizing::new(url.into()));
            assert_eq!(*changed, format!("{url}{added}").into_bytes());
        }
    }
}
