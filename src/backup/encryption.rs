//! Files that only the owner of a key can read, in the format of `age` (<https://age-encryption.org/v1>), so that its own
//! program opens them, too.

#![expect(deprecated, reason = "age advises its post-quantum keys, but age-keygen makes the classic ones")]

use std::io::{self, BufRead, ErrorKind, Read, Write};

use age::{DecryptError, Decryptor, Encryptor, x25519};

/// The first bytes of an encrypted file.
pub(crate) const MAGIC: &[u8] = b"age-encryption.org/v1\n";
/// A longer header is damaged.
const MAX_HEADER_BYTES: u64 = 64 << 10;

/// A public key, `age1…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipient(x25519::Recipient);

/// A private key, `AGE-SECRET-KEY-1…`.
#[derive(Clone)]
pub struct PrivateKey(x25519::Identity);

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0}")]
pub struct InvalidKey(String);

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("it is encrypted, and no key of AGE_IDENTITY fits")]
    NoKey,
    #[error(
        "it is encrypted, and AGE_IDENTITY is not set: add it to the store's Secret (--secret of `restore`), or to the environment of a command that reads the store itself"
    )]
    NoIdentity,
    #[error("it was damaged or cut")]
    Damaged,
    #[error(transparent)]
    File(#[from] io::Error),
}

impl Recipient {
    /// Reads the text of a key. The message does not repeat it, since it may be the private one.
    pub fn parse(text: &str) -> Result<Self, InvalidKey> {
        let invalid_key =
            || InvalidKey("a line of AGE_RECIPIENTS is no public key of age, such as age1…".to_owned());
        // The library panics at a point that leads to no secret.
        let point = bech32::decode(text).ok().and_then(|(_, bytes)| bytes.try_into().ok());
        let is_sound = point.is_some_and(|point| x25519_dalek::x25519([1; 32], point) != [0; 32]);
        if !is_sound {
            return Err(invalid_key());
        }
        text.parse().map(Self).map_err(|_| invalid_key())
    }
}

impl std::fmt::Display for Recipient {
    fn fmt(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        self.0.fmt(formatter)
    }
}

impl PrivateKey {
    /// Reads the text of a key. The message does not repeat it.
    pub fn parse(text: &str) -> Result<Self, InvalidKey> {
        let invalid_key =
            |_| InvalidKey("a line of AGE_IDENTITY is no key such as AGE-SECRET-KEY-1…".to_owned());
        text.to_uppercase().parse().map(Self).map_err(invalid_key)
    }

    /// The public key that belongs to this private key.
    pub fn recipient(&self) -> Recipient {
        Recipient(self.0.to_public())
    }
}

/// Encrypts everything for these recipients.
pub(crate) fn seal(recipients: &[Recipient], from: &mut impl Read, into: &mut impl Write) -> io::Result<()> {
    let keys = recipients.iter().map(|recipient| &recipient.0 as &dyn age::Recipient);
    let mut sealed = Encryptor::with_recipients(keys).map_err(io::Error::other)?.wrap_output(into)?;
    io::copy(from, &mut sealed)?;
    sealed.finish().map(drop)
}

/// A reader of an encrypted file's content.
pub(crate) fn decrypting_reader<R: BufRead>(
    identities: &[PrivateKey],
    mut from: R,
) -> Result<impl Read + use<R>, OpenError> {
    let mut head = Vec::new();
    from.by_ref().take(MAX_HEADER_BYTES).read_to_end(&mut head)?;
    // The library would read a header of any length into memory.
    Decryptor::new_buffered(head.as_slice()).map_err(|_| OpenError::Damaged)?;
    let keys = identities.iter().map(|identity| &identity.0 as &dyn age::Identity);
    match Decryptor::new_buffered(io::Cursor::new(head).chain(from)).and_then(|file| file.decrypt(keys)) {
        Ok(plain) => Ok(plain),
        Err(DecryptError::NoMatchingKeys) if identities.is_empty() => Err(OpenError::NoIdentity),
        Err(DecryptError::NoMatchingKeys) => Err(OpenError::NoKey),
        Err(_) => Err(OpenError::Damaged),
    }
}

impl OpenError {
    /// The error of a reader that decrypts or decompresses.
    pub(crate) fn of(error: io::Error) -> Self {
        let is_damage = error.raw_os_error().is_none() && error.kind() != ErrorKind::FileTooLarge;
        if is_damage { Self::Damaged } else { Self::File(error) }
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use bech32::{Bech32, Hrp};

    use super::*;

    /// The content is encrypted in chunks of this size, each with a tag.
    const CHUNK: usize = 64 << 10;
    const TAG: usize = 16;

    fn key(prefix: &str, byte: u8) -> String {
        bech32::encode::<Bech32>(Hrp::parse(prefix).unwrap(), &[byte; 32]).unwrap()
    }

    fn identity(byte: u8) -> PrivateKey {
        PrivateKey::parse(&key("age-secret-key-", byte)).unwrap()
    }

    fn opened(identities: &[PrivateKey], file: &[u8]) -> Result<Vec<u8>, String> {
        let mut plain = Vec::new();
        let mut reader = decrypting_reader(identities, file).map_err(|error| error.to_string())?;
        reader.read_to_end(&mut plain).map_err(|error| OpenError::of(error).to_string())?;
        Ok(plain)
    }

    #[test]
    fn only_a_recipient_reads_what_was_encrypted() {
        let recipients = [identity(1).recipient(), identity(2).recipient()];
        for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK] {
            let plain: Vec<u8> = (0..length).map(|at| u8::try_from(at % 251).unwrap()).collect();
            let mut sealed = Vec::new();
            seal(&recipients, &mut plain.as_slice(), &mut sealed).unwrap();
            assert!(sealed.starts_with(MAGIC));
            assert_eq!(opened(&[identity(3), identity(2)], &sealed), Ok(plain), "{length}");
            assert_eq!(opened(&[identity(3)], &sealed), Err(OpenError::NoKey.to_string()));
            for at in [30, 150, 220, sealed.len() - 1] {
                let mut damaged = sealed.clone();
                damaged[at] ^= 1;
                assert!(opened(&[identity(2)], &damaged).is_err(), "{length}: byte {at}");
            }
            // A cut at the end of a chunk, too.
            for cut in [1, TAG, CHUNK + TAG].into_iter().filter(|cut| *cut < sealed.len()) {
                assert!(opened(&[identity(2)], &sealed[..sealed.len() - cut]).is_err(), "{length}: {cut}");
            }
        }
    }

    /// Made by `age` itself.
    #[test]
    fn a_file_of_age_is_opened_with_a_key_of_age() {
        const SECRET: &str = "AGE-SECRET-KEY-1UPYP3Y02TVHEMKL2ZLATYF5FREC0MSZNJUMLV4VWKPQCGAFXVEXSEP5QLZ";
        const PUBLIC: &str = "age12ykm8lg2cks8sem43k67aza8fpr4fjpfmgt799gt8kjt4zveruhs5ecxqd";
        const FILE: &str = "YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSAvbCtRU1hwb1B5MVZ5cEtxUzcxQ3MvbVRvZ0lReEFtemJNSURlZDFPVWpRCk55RU5oNmFtV0pjWHZmbmJ4Y1l6L0NRaGE4MDVYdUIrUmxER3VaU0FtdHcKLT4gWDI1NTE5IEM5R2RxY0JqVndiSDRmSlVhZ2ZWazRwY1RvbG9HTC9FbzcvVEN1QVNGU2MKT2J3U3NmbDN6cWthYXY1NzFySEJtUFZ0YVMrRHJ3bWxHM014MTJWc3liMAotLS0galFJc1JUaTY5UkJiQVFobVNqNEtid0lJKzRlaVdKZjB1NGk4TXhnT2dDWQoCMllU4orM/zwNOG1AsWpYSzYWqSlFZvWzDVb2TK+HyvjuZkFMYWAIag==";
        let own = PrivateKey::parse(SECRET).unwrap();
        assert_eq!(Recipient::parse(PUBLIC), Ok(own.recipient()));
        let file = base64::engine::general_purpose::STANDARD.decode(FILE).unwrap();
        assert_eq!(opened(&[own], &file), Ok(b"a backup\n".to_vec()));
        assert!(Recipient::parse(&PUBLIC.replace("age1", "age1q")).is_err());
        assert!(Recipient::parse(&key("age", 0)).is_err());
        assert!(!Recipient::parse(SECRET).unwrap_err().to_string().contains(SECRET));
        assert!(
            PrivateKey::parse("AGE-SECRET-KEY-1").is_err() && Recipient::parse("ssh-ed25519 AAAA").is_err()
        );
    }
}
