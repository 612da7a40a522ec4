//! Hashes from other programs with their passwords, names and weaknesses.

use crate::formats::{MD5, MD5_CRYPT, SHA1, SHA2};

/// The password of every text that is not published with another.
pub(super) const HORSE: &str = "correct horse";

/// A text, what to call it, and why it is weak.
pub(super) type Fixture = (&'static str, &'static str, Option<&'static str>);

/// crypt(3) and htpasswd, by passlib 1.7.4 (`md5_crypt`, `sha256_crypt`, `sha512_crypt`, `apr_md5_crypt`, `ldap_sha1`, and
/// `bcrypt` with `ident="2y"`).
const CRYPT_AND_HTPASSWD: &[Fixture] = &[
    ("$1$YjvaDV8s$6XbhRw7m301VuUZwCxzLy1", "md5crypt", MD5_CRYPT),
    ("$apr1$nq12m8vN$vjURhxmU6sJAAW7ab3fC91", "apr1", MD5_CRYPT),
    (
        "$5$rounds=1000$d1PMzLUh7AtOL6sy$54L869boUps4wsBnF78uhiTGWFyAHb4NblhX/CnrHq5",
        "sha256crypt",
        None,
    ),
    (
        "$6$nTIlLsD1mUQ0cRqx$aZg8PX8abQmIE2RP/tCGrlZdOC/cbqiPXu9SRr.QbT.WWauw/zMo9HL/BxtkP99Ea188LJlR5b9MbGFz65unj/",
        "sha512crypt",
        None,
    ),
    (
        "$2y$04$4USs92sZcvNoZNkYnFKtROpy1b.VmphKa4ShcFGi.fj4hS.ILYm0a",
        "bcrypt",
        None,
    ),
    ("{SHA}L55TUjtiq8FBorTWAZ0jy6g129A=", "ldap-sha", SHA1),
];

/// PHC strings: argon2 by argon2-cffi, PBKDF2 by Python's hashlib, scrypt by passlib.
pub(super) const PHC: &[Fixture] = &[
    (
        "$argon2i$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$bCbGg6YZ0y8oNr6ly3aP8R/p1LSwxUhvmFEpnd/cdeU",
        "argon2i",
        None,
    ),
    (
        "$argon2d$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$leeyB5wivi6fXP5zFQsMDcjZA1PBCIcMYxKMtoGVSDw",
        "argon2d",
        None,
    ),
    (
        "$argon2id$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$B9xkBqvxXZts/NhysGGUTfv/bK7FcKdufCDvKNfQqz0",
        "argon2id",
        None,
    ),
    (
        "$pbkdf2-sha512$i=1000,l=32$8PHy8/T19vf4+fr7$KzLv0r6iVbKPVZLHrUXmKIGjCZD1SAfs1NzQLwY6z6A",
        "pbkdf2-sha512",
        None,
    ),
    (
        "$scrypt$ln=4,r=8,p=1$/R9jbE1pzXmPEYKwds45hw$y34ObTf+OBFNxu5xFTsW31u+0ilIEWDyN7q2bPF9ALI",
        "scrypt",
        None,
    ),
];

/// passlib's own PBKDF2 strings.
pub(super) const PASSLIB: &[Fixture] = &[
    (
        "$pbkdf2$1000$3ntPae39f./dGyNE6H1PKQ$VNQz4Iex7XpMsYTGDPZNv5xywl0",
        "pbkdf2-sha1",
        None,
    ),
    (
        "$pbkdf2-sha256$1000$/V8LYSyFkHJuTQnBmPN.bw$3j5bTIKtxKvS3O/Jz//i8F5nFPMhS.K/r32UA1oq.rU",
        "pbkdf2-sha256",
        None,
    ),
    (
        "$pbkdf2-sha512$1000$zlmr1Xrv3XvPeY8xhrBWig$8ZQHs81jFUW0yJ24qr4zV7Twtsey2zf2Crbj5nfE5iTjoxIFZG.OwpenZZWH./3FvQPKu2S0GTsB3LozETAamQ",
        "pbkdf2-sha512",
        None,
    ),
];

/// By hashlib in the manner of mosquitto_passwd (the second with its 101 iterations), mosquitto-auth-plug (the base64 of the
/// salt is the salt) and mosquitto-go-auth (what it stands for is).
const MOSQUITTO: &[Fixture] = &[
    (
        "$6$8PHy8/T19vf4+fr7$yw05Oee3pNPJdE2S/wQuZoiHOIg5mpExg0JslK4xBRIsGWyUiXYiQnkEURfaJgIvwGWngzC64huSLYGVvxF8/A==",
        "mosquitto-sha512",
        SHA2,
    ),
    (
        "$7$101$8PHy8/T19vf4+fr7$MnAPi9RaR8Mu1ZH4B77/17jA7GWekse7EgLXiZF7lNEFbwfN/AM2filXSLmlP1MS6h7sIX7CtvySS+cBpCEqcg==",
        "pbkdf2-sha512",
        None,
    ),
    (
        "PBKDF2$sha1$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$v7RwwrGN5MUW044z2h1u3nnw0fnyS8/4",
        "pbkdf2-sha1",
        None,
    ),
    (
        "PBKDF2$sha256$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$r/fJW+7UzIHG5xk/QGTbnEk51+dKgPzK",
        "pbkdf2-sha256",
        None,
    ),
    (
        "PBKDF2$sha512$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$HmRC6WxS57Z1Hk9SEOXw2PJ+zyMl9dgl",
        "pbkdf2-sha512",
        None,
    ),
    (
        "PBKDF2$sha512$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$UV+/wIF8u0NSwnADBK8/hgLN9Hg74O3YW9aTLvWF8DM=",
        "pbkdf2-sha512",
        None,
    ),
];

/// By the hashers of Django 5.2, with lower costs; the last by hashlib, because Django 5.1 has dropped it.
const DJANGO: &[Fixture] = &[
    (
        "pbkdf2_sha256$1000$pepper$gQV4o8bSAk9lLV90oJ74VRcTZ9w9mWIZJC4kEwODp3Y=",
        "pbkdf2-sha256",
        None,
    ),
    (
        "pbkdf2_sha1$1000$pepper$NTrLXGiSdGbQKLWDkr8VOP1RKHs=",
        "pbkdf2-sha1",
        None,
    ),
    (
        "bcrypt_sha256$$2b$04$yEJ3z.ZDQ.rpc2thUP.ZneT7KJRjhj3WuYUHg3dLaQxSze.Kc2sTi",
        "bcrypt-sha256",
        None,
    ),
    (
        "scrypt$16$pepper$8$2$FhaVwhAR/hMyYg9+r0fbwbMrbeKE+M665UD05BCIAIlIin9+tk2ABeS2KcgBmPoJ1aK9gvch6wlXBUeG4N2Fbg==",
        "scrypt",
        None,
    ),
    ("md5$pepper$52f36768c11844771e5f7ff576e2dba2", "django-md5", MD5),
    (
        "sha1$pepper$d11dc5896bf42fb4320130682b5909d363bf770b",
        "django-sha1",
        SHA1,
    ),
];

/// By passlib (`ldap_*`, whose `ldap_pbkdf2_*` are OpenLDAP's), the unsalted SHA-2 by hashlib.
const OPENLDAP: &[Fixture] = &[
    ("{MD5}PLTnMmMfR+brlh80VUt83g==", "ldap-md5", MD5),
    ("{SMD5}N/k0IdA5oM4mp8FFxcUDf4rxPic=", "ldap-smd5", MD5),
    ("{SSHA}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi", "ldap-ssha", SHA1),
    ("{ssha}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi", "ldap-ssha", SHA1),
    (
        "{SHA256}QQTTb42iwlQ0n4WDZ5Pr4CngyVcGOjTJHC6SAxh7VjE=",
        "ldap-sha256",
        SHA2,
    ),
    (
        "{SSHA256}UgKLiNQEKyO8FIJz4IN2GBY+J3pmzu11Bu1wHF64pyHdG6MUImSMMQ==",
        "ldap-ssha256",
        SHA2,
    ),
    (
        "{SHA512}VraY3v7bWkNbY0r+MyC7rz/c2SC2xQOkRvx7endrKY1HnRumqLYXgI6wv1ec6aldZoNHvKtxSQhayTyyeZUZew==",
        "ldap-sha512",
        SHA2,
    ),
    (
        "{SSHA512}K7oN3eBfnap0OBIjX02nguwJTOu/qs5MoUxL8XSbDCGKfXfArG3p0r0cn09AyVeOBgSWG9cUMBlwwXtFTycKG6i1FqIUAoAw",
        "ldap-ssha512",
        SHA2,
    ),
    (
        "{PBKDF2}1000$eO99b83ZG6NUCmGslfLeew$66SZ62hpwVoT1FRRkIUYo/lKM6g",
        "pbkdf2-sha1",
        None,
    ),
    (
        "{PBKDF2-SHA1}1000$eO99b83ZG6NUCmGslfLeew$66SZ62hpwVoT1FRRkIUYo/lKM6g",
        "pbkdf2-sha1",
        None,
    ),
    (
        "{PBKDF2-SHA256}1000$VmrNeY9Ryvlfi7HWGmOMcQ$CL1U3D8jD2AhBAdGO6cNphq4KmssKiQWMhd4.EmUwIM",
        "pbkdf2-sha256",
        None,
    ),
    (
        "{PBKDF2-SHA512}1000$Mqa0NgYAIARASKk1ZkyJ0Q$j47ExvQ8k1XuiNT/UJ4qgeYOSNPaKrMMJg8qybAFbIoN6hTm3hC7F3bQx97NeZQvmTopxIymShBDizKt5exPpA",
        "pbkdf2-sha512",
        None,
    ),
];

/// Hashes in wrappers, by Django and passlib (`ldap_*_crypt`): the wrapper, and the hash that is stored.
const WRAPPED: &[(&str, Fixture)] = &[
    (
        "argon2",
        (
            "$argon2id$v=19$m=64,t=1,p=2$cGVwcGVycGVwcGVy$Sq2aB6dlF19NX0R60mAIhydhxkB/Lm0UBWebBuBk3tc",
            "argon2id",
            None,
        ),
    ),
    (
        "bcrypt$",
        (
            "$2b$04$SorqUpffNh7W/ZqjjsZSI.ETeZ49KoNegxsLRGz9Gt1.YTfbj6XVy",
            "bcrypt",
            None,
        ),
    ),
    ("{CRYPT}", ("$1$EOLVLn3x$FaBi6rpCV2Mw/Y09/omWu/", "md5crypt", MD5_CRYPT)),
    (
        "{crypt}",
        (
            "$6$rounds=1000$aktfJm.ArdmQSoLf$lDJOakFOMiE1WQoaWOumBZSFidR0Kw7s9N8A96Srlvyxt//9fMHzdLEk5aMvND9j7evTxYwlLZySq..X0QtVA1",
            "sha512crypt",
            None,
        ),
    ),
    (
        "{ARGON2}",
        (
            "$argon2i$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$bCbGg6YZ0y8oNr6ly3aP8R/p1LSwxUhvmFEpnd/cdeU",
            "argon2i",
            None,
        ),
    ),
];

/// All strings, each with the expected stored string.
pub(super) fn fixtures() -> impl Iterator<Item = (String, Fixture)> {
    let bare = [CRYPT_AND_HTPASSWD, PHC, PASSLIB, MOSQUITTO, DJANGO, OPENLDAP].concat();
    let bare = bare.into_iter().map(|fixture| (fixture.0.to_owned(), fixture));
    let wrapped = WRAPPED
        .iter()
        .map(|(wrapper, fixture)| (format!("{wrapper}{}", fixture.0), *fixture));
    bare.chain(wrapped)
}
