//! The EIP-4361 message that a wallet signs to sign in. Sign-In With Solana has the same format, with every
//! field optional.
//!
//! The message names the requesting site. The wallet compares it with the page's origin, so another site cannot obtain
//! a signature that is valid here.

use orama_proto::{Namespace, Timestamp};

use super::Wallet;

/// The resource by which a message names its namespace.
const NAMESPACE_PREFIX: &str = "- urn:orama:namespace:";

/// The fields of a message that a sign-in uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SignInMessage<'a> {
    /// The host of the site, with its port if it has one.
    pub(crate) domain: &'a str,
    pub(crate) wallet: Wallet,
    pub(crate) nonce: &'a str,
    pub(crate) namespace: Option<Namespace>,
    pub(crate) not_before: Option<Timestamp>,
    pub(crate) expires_at: Option<Timestamp>,
}

impl<'a> SignInMessage<'a> {
    /// Formats the message. `scheme` is the site's: `http` or `https`.
    pub(crate) fn text(&self, scheme: &str, chain_id: &str, issued_at: Timestamp) -> String {
        let Self { domain, nonce, .. } = self;
        let address = self.wallet.display_address();
        let chain = self.wallet.chain();
        let mut lines = vec![format!(
            "{domain} wants you to sign in with your {chain} account:\n{address}\n\nSign in to {domain}.\n\n\
             URI: {scheme}://{domain}\nVersion: 1\nChain ID: {chain_id}\nNonce: {nonce}\nIssued At: {issued_at}"
        )];
        lines.extend(self.expires_at.map(|at| format!("Expiration Time: {at}")));
        lines.extend(self.not_before.map(|at| format!("Not Before: {at}")));
        let namespace = self.namespace.as_ref();
        lines.extend(namespace.map(|name| format!("Resources:\n{NAMESPACE_PREFIX}{name}")));
        lines.join("\n")
    }

    /// # Errors
    /// The reason why the text is not a valid message.
    pub(crate) fn parse(text: &'a str) -> Result<Self, &'static str> {
        let mut lines = text.split('\n');
        let first = lines.next().unwrap_or_default();
        let (site, account) = first
            .split_once(" wants you to sign in with your ")
            .ok_or("its first line does not ask to sign in")?;
        let wallet = lines
            .next()
            .and_then(Wallet::parse)
            .filter(|wallet| account.strip_suffix(" account:") == Some(wallet.chain()))
            .ok_or("its second line is not an address on that chain")?;
        // Skip the free-text statement. The fields start at `URI:`, or form the last paragraph if there is no URI.
        let is_solana = matches!(wallet, Wallet::Solana(_));
        let fields = match text.find("\nURI: ") {
            Some(start) => &text[start..],
            None if is_solana => text.trim_end().rsplit_once("\n\n").unwrap_or_default().1,
            None => return Err("it has no URI"),
        };
        let fields = fields.split('\n');
        let field = |name: &str| fields.clone().find_map(|line| line.strip_prefix(name));
        let time = |name| {
            let time = field(name).map(Timestamp::parse);
            time.map(|time| time.ok_or("a time in it cannot be read"))
                .transpose()
        };
        if !field("Version: ").map_or(is_solana, |version| version == "1") {
            return Err("its version is not 1");
        }
        let namespace = field(NAMESPACE_PREFIX).map(Namespace::parse).transpose();
        Ok(Self {
            domain: site.split_once("://").map_or(site, |(_, domain)| domain),
            wallet,
            nonce: field("Nonce: ").ok_or("it has no nonce")?,
            namespace: namespace.map_err(|_| "its namespace is not a valid name")?,
            not_before: time("Not Before: ")?,
            expires_at: time("Expiration Time: ")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn client_built_message_is_parsed() {
        let text = "https://shop.example wants you to sign in with your Ethereum account:\n\
            0x0101010101010101010101010101010101010101\n\nNonce: of the statement\n\n\
            URI: https://shop.example/login\nVersion: 1\nChain ID: 137\nNonce: 12345678\n\
            Issued At: 2026-01-01T00:00:00.000Z\nResources:\n- https://shop.example/terms";
        let parsed = SignInMessage::parse(text).unwrap();
        assert_eq!(
            (parsed.domain, parsed.nonce, parsed.namespace),
            ("shop.example", "12345678", None)
        );
        for (good, bad) in [
            ("Ethereum", "Solana"),
            ("Version: 1", "Version: 2"),
            ("Version: 1\n", ""),
            ("URI: https://shop.example/login\n", ""),
            ("Nonce: 12345678", ""),
            ("Resources:", "Expiration Time: soon"),
        ] {
            assert!(
                SignInMessage::parse(&text.replace(good, bad)).is_err(),
                "{bad}"
            );
        }
    }

    proptest! {
        #[test]
        fn message_round_trips(
            domain in "[a-z.]{1,20}(:80)?",
            key: [u8; 32],
            nonce in "[0-9a-f]{64}",
            expiry in prop::option::of(0..4_000_000_000_000_000u64),
            cut in 0..400usize,
            omitted in prop::sample::subsequence(vec!["Sign in to", "URI", "Version", "Chain ID", "Issued At"], 0..=5),
        ) {
            let message = SignInMessage {
                domain: &domain,
                wallet: Wallet::Solana(key),
                nonce: &nonce,
                namespace: Namespace::parse("shop").ok(),
                not_before: expiry.map(|expiry| Timestamp(expiry / 2)),
                expires_at: expiry.map(Timestamp),
            };
            let text = message.text("https", "devnet", Timestamp(1));
            let lines = text.split('\n').filter(|line| !omitted.iter().any(|name| line.starts_with(name)));
            let text = lines.collect::<Vec<_>>().join("\n").replace("\n\n\n", "\n\n");
            prop_assert_eq!(SignInMessage::parse(&text), Ok(message));
            let _ = SignInMessage::parse(&text[..cut.min(text.len())]);
        }
    }
}
