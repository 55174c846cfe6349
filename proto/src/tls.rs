//! What every TLS client and server needs: the crypto provider, and certificates from PEM files.

use std::borrow::Cow;

use encoding_rs::WINDOWS_1252;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::text::{self, DecodeError};

/// Part of the first and of the last line of a certificate, also with a label such as `TRUSTED CERTIFICATE`.
const BOUNDARY: &str = "CERTIFICATE--";

/// The only provider in the binary.
#[expect(deprecated, reason = "ring lacks post-quantum algorithms")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes [`provider`] the default, which reqwest needs before it builds a client.
pub fn install_provider() {
    // This fails only if it is installed already.
    let _ = provider().install_default();
}

/// Why a file is not a list of certificates.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error(transparent)]
    NotText(#[from] DecodeError),
    #[error("it has no PEM certificate")]
    Empty,
    #[error(
        "one of its PEM certificates is unreadable; each must begin on its own line with -----BEGIN CERTIFICATE-----, \
         and joined files must be UTF-8 without a byte-order mark"
    )]
    Unreadable,
}

/// Decodes a PEM file. Its blocks are ASCII, so the code page of the comments between them does not matter.
pub fn decode_pem(file: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    text::decode_as(file, WINDOWS_1252)
}

/// All certificates of a PEM file, which has at least one. Other blocks, such as a key, are ignored.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = decode_pem(file)?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|_| PemError::Unreadable)?;
    // The parser silently skips a block whose first line it does not recognise. Counting in the file itself also
    // finds the blocks of a joined file that has another encoding.
    let ascii = String::from_iter(
        file.iter()
            .filter(|byte| **byte != 0)
            .map(|byte| char::from(*byte)),
    );
    if ascii.matches(BOUNDARY).count() != 2 * certificates.len() {
        return Err(PemError::Unreadable);
    }
    if certificates.is_empty() {
        return Err(PemError::Empty);
    }
    Ok(certificates)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nQUJD\n-----END CERTIFICATE-----\n";

    /// A file in UTF-8 or UTF-16, as Windows or Unix saves it.
    fn saved(text: &str, encoding: u8) -> Vec<u8> {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        match encoding {
            0 => text.into(),
            1 => windows.into(),
            2 => windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }

    #[test]
    fn a_file_is_read_in_every_encoding() {
        let key = BLOCK.replace("CERTIFICATE", "PRIVATE KEY");
        for encoding in 0..4 {
            let file = saved(&format!("{BLOCK}# Zürich\n{key}{BLOCK}"), encoding);
            assert_eq!(certificates(&file).unwrap().len(), 2, "{encoding}");
        }
        assert_eq!(certificates(key.as_bytes()), Err(PemError::Empty));
    }

    #[test]
    fn the_names_that_openssl_prints_between_blocks_are_ignored() {
        let file = format!("issuer=CN = CORP-CERTIFICATE-AUTHORITY\n{BLOCK}");
        assert_eq!(certificates(file.as_bytes()).unwrap().len(), 1);
    }

    #[test]
    fn a_block_that_the_parser_skips_is_an_error() {
        for second in [
            format!("\u{feff}{BLOCK}"),
            format!(" {BLOCK}"),
            BLOCK.replace(" CERT", " TRUSTED CERT"),
        ] {
            let file = format!("{BLOCK}{second}");
            assert_eq!(
                certificates(file.as_bytes()),
                Err(PemError::Unreadable),
                "{second}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn joined_files_are_read_whole_or_rejected(files in proptest::collection::vec((0..4_u8, 0..2_usize), 1..4)) {
            let saved = files.iter().map(|(encoding, cut)| saved(&BLOCK[..BLOCK.len() - cut], *encoding));
            if let Ok(found) = certificates(&saved.collect::<Vec<_>>().concat()) {
                proptest::prop_assert_eq!(found.len(), files.len());
            }
        }
    }
}
