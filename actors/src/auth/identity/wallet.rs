//! Wallets of Ethereum and Solana: their addresses and signatures.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use k256::ecdsa::{RecoveryId, Signature, VerifyingKey};
use ring::signature::{ED25519, UnparsedPublicKey};
use serde_json::Value;
use sha3::{Digest, Keccak256};

use crate::secrets::vault::hex;

/// The networks of Sign-In With Solana.
const SOLANA_NETWORKS: [&str; 4] = ["mainnet", "testnet", "devnet", "localnet"];

/// The address of a wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wallet {
    /// The last 20 bytes of the Keccak hash of a secp256k1 key.
    Ethereum([u8; 20]),
    /// An Ed25519 key.
    Solana([u8; 32]),
}

impl Wallet {
    /// Reads `0x` and 40 hex digits of any case, or 32 bytes in base58.
    pub(crate) fn parse(address: &str) -> Option<Self> {
        match address.strip_prefix("0x") {
            Some(digits) => from_hex(digits).map(Self::Ethereum),
            None => from_base58(address).map(Self::Solana),
        }
    }

    /// The subject of its tokens, which is the same however the address was written.
    pub(crate) fn subject(&self) -> String {
        match self {
            Self::Ethereum(bytes) => format!("0x{}", hex(bytes)),
            Self::Solana(key) => bs58::encode(key).into_string(),
        }
    }

    /// The address as wallets display it. An Ethereum address encodes a checksum in the case of its letters (EIP-55).
    pub(super) fn display_address(&self) -> String {
        let Self::Ethereum(bytes) = self else {
            return self.subject();
        };
        let digits = hex(bytes);
        let checksum = hex(&Keccak256::digest(digits.as_bytes()));
        let cased = digits.chars().zip(checksum.chars()).map(|(digit, check)| {
            if check >= '8' {
                digit.to_ascii_uppercase()
            } else {
                digit
            }
        });
        format!("0x{}", cased.collect::<String>())
    }

    /// The name of the chain in messages.
    pub(super) fn chain(&self) -> &'static str {
        match self {
            Self::Ethereum(_) => "Ethereum",
            Self::Solana(_) => "Solana",
        }
    }

    /// The `Chain ID` of a message for the requested network, by default the main network. `None` if the request names
    /// no network of this chain.
    pub(crate) fn chain_id(&self, requested: Option<&Value>) -> Option<String> {
        match (self, requested) {
            (Self::Ethereum(_), None) => Some("1".to_owned()),
            (Self::Ethereum(_), Some(Value::String(text))) => {
                // `eth_chainId` returns hex, and the message needs decimal.
                let (digits, radix) = text
                    .strip_prefix("0x")
                    .map_or((text.as_str(), 10), |hex| (hex, 16));
                Some(u64::from_str_radix(digits, radix).ok()?.to_string())
            }
            (Self::Ethereum(_), Some(number)) => Some(number.as_u64()?.to_string()),
            (Self::Solana(_), None) => Some("mainnet".to_owned()),
            // Strip the `solana:` prefix: the message grammar allows `localnet` only without it.
            (Self::Solana(_), Some(name)) => {
                let name = name.as_str()?;
                let name = name.strip_prefix("solana:").unwrap_or(name);
                SOLANA_NETWORKS.contains(&name).then(|| name.to_owned())
            }
        }
    }

    pub(crate) fn has_signed(&self, text: &str, signature: &str) -> bool {
        match self {
            Self::Ethereum(address) => ethereum_signer(text, signature) == Some(*address),
            Self::Solana(key) => {
                let base64 = || STANDARD.decode(signature).ok()?.try_into().ok();
                let signature: Option<[u8; 64]> = from_base58(signature).or_else(base64);
                let key = UnparsedPublicKey::new(&ED25519, key);
                signature.is_some_and(|signature| key.verify(text.as_bytes(), &signature).is_ok())
            }
        }
    }
}

/// The address that has signed a text by `personal_sign` (EIP-191).
fn ethereum_signer(text: &str, signature: &str) -> Option<[u8; 20]> {
    let [numbers @ .., v] = from_hex::<65>(signature.strip_prefix("0x").unwrap_or(signature))?;
    // Wallets number the recovery id from either 0 or 27.
    let recovery = match v {
        0 | 27 => RecoveryId::new(false, false),
        1 | 28 => RecoveryId::new(true, false),
        _ => return None,
    };
    let hash = Keccak256::digest(format!(
        "\x19Ethereum Signed Message:\n{}{text}",
        text.len()
    ));
    let signature = Signature::from_slice(&numbers).ok()?;
    let key = VerifyingKey::recover_from_prehash(&hash, &signature, recovery).ok()?;
    // The first byte of the point only says that it is not compressed.
    let point = key.to_sec1_point(false);
    Keccak256::digest(point.as_bytes().get(1..)?)
        .last_chunk()
        .copied()
}

pub(super) fn from_hex<const N: usize>(digits: &str) -> Option<[u8; N]> {
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes());
    bytes.ok()?.try_into().ok()
}

fn from_base58<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    let length = bs58::decode(text).onto(&mut bytes).ok()?;
    (length == N).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The address and signature were generated with the ethers library.
    #[test]
    fn signature_from_ethers_is_verified() {
        let address = "0x9A4025D86C8FAacE0F9e8Bf77ffFF0Ecd0ae2bE0";
        let signature = "0xfbfda2ebceebc5d8541c404d3aaa91178c00a1df0930a4350a6644914ad034c323b36fef18c90b2cda6aaac7a46514d5ef1cfa32e25be10cfb39937b1d0a11161c";
        let wallet = Wallet::parse(&address.to_lowercase()).unwrap();
        assert_eq!(wallet.display_address(), address);
        assert!(wallet.has_signed("grüß dich", signature));
        assert!(!wallet.has_signed("grüß mich", signature));
        assert!(!Wallet::Ethereum([1; 20]).has_signed("grüß dich", signature));
    }

    proptest! {
        #[test]
        fn addresses_round_trip(ethereum: [u8; 20], solana: [u8; 32]) {
            for wallet in [Wallet::Ethereum(ethereum), Wallet::Solana(solana)] {
                prop_assert_eq!(Wallet::parse(&wallet.display_address()), Some(wallet));
                prop_assert_eq!(Wallet::parse(&wallet.subject()), Some(wallet));
            }
        }

        #[test]
        fn arbitrary_signature_is_rejected_without_panic(text in "(0x)?.{0,140}") {
            prop_assert!(!Wallet::Solana([9; 32]).has_signed("a", &text));
            prop_assert!(!Wallet::Ethereum([9; 20]).has_signed("a", &text));
            Wallet::parse(&text);
        }
    }
}
