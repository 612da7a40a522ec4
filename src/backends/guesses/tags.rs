//! Keyed hashes of names, clients, passwords and addresses. They are equal on all nodes, and an attacker cannot predict them.

use std::borrow::Cow;
use std::hash::Hasher as _;
use std::net::IpAddr;

pub(super) use portcullis_model::auth::parse_address;
use portcullis_model::auth::{LookupName, LookupSource, SharedKeys, UserPresence};
use siphasher::sip::SipHasher24;
use stringprep::tables::{case_fold_for_nfkc, commonly_mapped_to_nothing};
use unicode_normalization::UnicodeNormalization as _;

/// Shorter text is not exempt as a token, because a password could look like it.
const MIN_TOKEN_BYTES: usize = 64;
/// The network of an IPv4 client is its /24.
const IPV4_NETWORK_BYTES: u32 = 3;
const IPV4_ADDRESS_BYTES: u32 = 4;
/// The address in the event of a guess that counts for no address. No tag has this value.
pub(super) const NO_ADDRESS: u64 = 0;

#[derive(Clone, Copy, Default)]
pub(super) struct Tags(SipHasher24);

impl Tags {
    pub(super) fn new(keys: &SharedKeys) -> Self {
        // `decoy` is the only shared key that never changes.
        let key = keys.decoy.derive(b"guesses");
        Self(SipHasher24::new_with_key(
            &key.expose().first_chunk().copied().unwrap_or_default(),
        ))
    }

    /// The tag of a name is the same for all chains, and for all spellings that a backend could take for the same user.
    pub(super) fn name(self, name: &LookupName<'_>, presence: UserPresence) -> u64 {
        let purpose = if name.kind == LookupSource::Account { b'a' } else { b'n' };
        let text = folded(&name.text);
        if presence == UserPresence::Remote && !name.namespace.is_empty() {
            return self.of(b'r', &[text.as_bytes(), folded(&name.namespace).as_bytes()]);
        }
        self.of(purpose, &[text.as_bytes(), name.namespace.as_bytes()])
    }

    /// The tag of a known client. It covers the chain and the exact name, so a login as `Ada` does not make a client known for `ada`.
    /// `None` if nothing distinguishes the client from an attacker.
    pub(super) fn client(
        self,
        chain: &str,
        name: &LookupName<'_>,
        client_id: &str,
        address: Option<IpAddr>,
    ) -> Option<u64> {
        if address.is_none() && client_id.is_empty() {
            return None;
        }
        let network = address
            .map(|address| prefix(address, IPV4_NETWORK_BYTES))
            .unwrap_or_default();
        let parts = [
            chain.as_bytes(),
            name.text.as_bytes(),
            client_id.as_bytes(),
            &network,
            name.namespace.as_bytes(),
        ];
        Some(self.of(name.kind as u8, &parts))
    }

    /// The tag of a client that a backend has passed on to the authenticator that allowed it. Such a client has proved nothing about
    /// the backend's name, so the tag differs from that of a known client.
    pub(super) fn passer(self, client: u64) -> u64 {
        self.of(b'p', &[&client.to_le_bytes()])
    }

    /// Separates the budgets of a name without a user as its users would be separate. Otherwise a lock of `ada` would also stop `ADA`
    /// only if neither exists, and so show an attacker who does.
    pub(super) fn missing_user(self, chain: &str, name: &LookupName<'_>, is_proof: bool) -> u64 {
        self.of(b'm', &[chain.as_bytes(), name.text.as_bytes(), &[is_proof.into()]])
    }

    pub(super) fn authenticator(self, id: &str) -> u64 {
        self.of(b'o', &[id.as_bytes()])
    }

    pub(super) fn secret(self, name: u64, secret: &[u8]) -> u64 {
        self.of(b's', &[&name.to_le_bytes(), secret])
    }

    pub(super) fn address(self, address: IpAddr) -> u64 {
        self.of(b'i', &[&prefix(address, IPV4_ADDRESS_BYTES)])
    }

    pub(super) fn address_of_tenant(self, address: IpAddr, tenant: &str) -> u64 {
        self.of(b't', &[&prefix(address, IPV4_ADDRESS_BYTES), tenant.as_bytes()])
    }

    /// Each kind of tag has its own `purpose`. The result is never 0, which means "none" between nodes.
    fn of(self, purpose: u8, parts: &[&[u8]]) -> u64 {
        let mut hasher = self.0;
        hasher.write(&[purpose]);
        for part in parts {
            hasher.write(&(part.len() as u32).to_le_bytes());
            hasher.write(part);
        }
        hasher.finish().max(1)
    }
}

/// The version, and this many bytes of an IPv4 address or the /64 prefix of an IPv6 address.
fn prefix(address: IpAddr, ipv4_bytes: u32) -> [u8; 9] {
    let (version, bits) = match address {
        IpAddr::V4(address) => (4, u64::from(address.to_bits() >> (32 - 8 * ipv4_bytes))),
        IpAddr::V6(address) => (6, (address.to_bits() >> 64) as u64),
    };
    let [a, b, c, d, e, f, g, h] = bits.to_be_bytes();
    [version, a, b, c, d, e, f, g, h]
}

/// Removes case, spaces, accents and compatibility forms: LDAP and the collations of SQL ignore some of these.
fn folded(name: &str) -> Cow<'_, str> {
    if name
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && !byte.is_ascii_uppercase())
    {
        return name.into();
    }
    let is_ignored = |c: &char| {
        c.is_whitespace() || c.is_control() || commonly_mapped_to_nothing(*c) || ('\u{300}'..='\u{36f}').contains(c)
    };
    let letters = name.nfkd().flat_map(case_fold_for_nfkc).flat_map(char::to_lowercase);
    letters.nfkd().filter(|c| !is_ignored(c)).collect::<String>().into()
}

/// Whether a password has the form of a JWT. Such a guess can only match a password that is too long to guess.
pub(super) fn is_token(password: &[u8]) -> bool {
    if password.len() < MIN_TOKEN_BYTES || !password.starts_with(b"ey") {
        return false;
    }
    // Without an early exit, the compiler checks many bytes at once.
    let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() | matches!(byte, b'-' | b'_' | b'=' | b'.');
    let are_all_valid = password.iter().fold(true, |so_far, byte| so_far & is_valid(byte));
    are_all_valid && memchr::memchr_iter(b'.', password).count() == 2
}
