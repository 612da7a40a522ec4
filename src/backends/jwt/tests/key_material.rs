//! Which keys are accepted, from PEM and from key sets.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _,
};

use super::super::keys::{JwkSet, VerificationKey};
use super::other_libraries::library_tokens;
use super::*;
use crate::testing::authority::Authority;

fn jwk(kid: &str) -> Value {
    let set: Value = serde_json::from_str(&library_tokens().set(&[kid])).unwrap();
    set["keys"][0].clone()
}

/// The key with another value of a member, or without it.
fn with(kid: &str, name: &str, value: Value) -> Value {
    let mut jwk = jwk(kid);
    let members = jwk.as_object_mut().unwrap();
    if value.is_null() {
        members.remove(name);
    } else {
        members.insert(name.to_owned(), value);
    }
    jwk
}

fn parse(keys: &[Value]) -> Result<JwkSet, String> {
    JwkSet::parse(json!({ "keys": keys }).to_string().as_bytes())
}

fn is_usable(jwk: Value) -> bool {
    parse(&[jwk]).unwrap().jwks.len() == 1
}

fn pem(label: &str, body: &str) -> String {
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}

fn pem_body(kid: &str) -> String {
    library_tokens()
        .pem(kid)
        .lines()
        .filter(|line| !line.starts_with('-'))
        .collect()
}

#[test]
fn a_pem_text_can_have_several_keys() {
    let tokens = library_tokens();
    let both = format!("\n{}\r\n{}", tokens.pem("rsa"), tokens.pem("p256"));
    assert_eq!(VerificationKey::from_pem(both.as_bytes()).unwrap().len(), 2);
}

#[test]
fn a_pem_text_can_have_blank_and_indented_lines() {
    let text = library_tokens().pem("rsa").replace('\n', "\n\n  ");
    assert_eq!(VerificationKey::from_pem(text.as_bytes()).unwrap().len(), 1);
}

#[test]
fn an_error_does_not_contain_a_private_key() {
    let key = "MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC";
    let error = VerificationKey::from_pem(pem("PRIVATE KEY", &format!("{key}\n")).as_bytes());
    let error = error.err().unwrap();
    assert!(error.starts_with("is a private key") && !error.contains(key), "{error}");
}

#[tokio::test]
async fn an_rsa_key_can_have_the_format_of_pkcs_1() {
    let x509 = STANDARD.decode(pem_body("rsa")).unwrap();
    let pkcs1 = pem("RSA PUBLIC KEY", &STANDARD.encode(&x509[24..]));
    let fixture = open(&json!({"algorithm": "public-key", "public_key": pkcs1}));
    assert_eq!(fixture.says(&library_tokens().token("RS256", "pyjwt")).await, "allow");
}

#[test]
fn pem_without_a_supported_public_key_is_refused() {
    let body = pem_body("p256");
    for (text, why) in [
        (String::new(), "is not PEM"),
        ("/etc/keys/public.pem".to_owned(), "is not PEM"),
        (pem("PUBLIC KEY", &body).replace("-----END", "----END"), "is incomplete"),
        (
            library_tokens().pem("rsa") + "-----BEGIN PUBLIC KEY-----\n" + &body,
            "is incomplete",
        ),
        (pem("PUBLIC KEY", "%%%"), "PEM"),
        (pem("PUBLIC KEY", ""), "not valid PEM"),
        (pem("PUBLIC KEY", "AAAA"), "must be RSA"),
        (pem("PUBLIC KEY", &body[..body.len() - 8]), "must be RSA"),
        (pem("EC PRIVATE KEY", &body), "private key"),
        (pem("PRIVATE KEY", &body), "private key"),
        (pem("CERTIFICATE", &body), "certificate that cannot be read"),
        (pem("CERTIFICATE REQUEST", &body), "a certificate request"),
        (pem("RSA PUBLIC KEY", &body), "must be RSA"),
        (pem("PUBLIC KEY", SECP256K1), "must be RSA"),
        (pem("PUBLIC KEY", RSA_1024), "must be RSA"),
    ] {
        let error = VerificationKey::from_pem(text.as_bytes()).err().unwrap();
        assert!(error.contains(why), "{text}: {error}, not {why}");
    }
}

const SECP256K1: &str = "MFYwEAYHKoZIzj0CAQYFK4EEAAoDQgAEqSL9frd6BWbAWNKwwFDlkXcyzS3AtBhf
albv+6X5G0NKc0169AJPkaMLgUoAAOKkxdLTQoE9qaIFVAXVtnLQ6g==";

const RSA_1024: &str = "MIGfMA0GCSqGSIb3DQEBAQUAA4GNADCBiQKBgQCjvwq5HEc9V8GPY3Mjjl6I4/8I
9uSmYAr0oVlUNc1bszDxqUGuaCMAF4l3adv5W+YZEkHx1kRQ+4TmEQQbGLM80lFV
wylqkApzhflIiXwaLVntpsfg2+M5uLQnbqKP8/9TXHzZDdmWKVOfJRXHZQC6hFZi
fWah9chggXxsiVJE4QIDAQAB";

#[test]
fn weak_and_expensive_rsa_keys_are_refused() {
    let n = |bytes: usize| {
        let mut n = vec![0xff; bytes];
        n[0] = 0x80;
        n
    };
    let accepts = |n: &[u8], e: &[u8]| is_usable(json!({"kty": "RSA", "n": encode(n), "e": encode(e)}));
    assert!(accepts(&n(256), &[1, 0, 1]));
    assert!(accepts(&[vec![0], n(256)].concat(), &[1, 0, 1]));
    assert!(accepts(&n(256), &[0, 1, 0, 1]));
    assert!(accepts(&n(256), &[3]));
    let mut even = n(256);
    even[255] = 0;
    for (n, e) in [
        (n(255), vec![1, 0, 1]),
        (n(1025), vec![1, 0, 1]),
        (vec![], vec![1, 0, 1]),
        (n(256), vec![1]),
        (n(256), vec![]),
        (n(256), vec![0]),
        (n(256), vec![2]),
        (n(256), vec![1; 6]),
        (even, vec![1, 0, 1]),
    ] {
        assert!(!accepts(&n, &e), "{} bytes and {e:?}", n.len());
    }
}

#[test]
fn ed25519_keys_of_small_order_are_refused() {
    let point = |first: u8, others: u8, last: u8| {
        let mut point = [others; 32];
        (point[0], point[31]) = (first, last);
        point
    };
    for small in [
        point(0, 0, 0),
        point(1, 0, 0),
        // -1, and other encodings of 0 and 1.
        point(0xec, 0xff, 0x7f),
        point(0xed, 0xff, 0x7f),
        point(0xee, 0xff, 0x7f),
    ] {
        for sign in [0, 0x80] {
            let mut x = small;
            x[31] |= sign;
            assert!(!is_usable(with("ed25519", "x", json!(encode(x)))), "{x:?}");
        }
    }
}

#[test]
fn unusable_keys_of_a_set_are_ignored() {
    for (bad, why) in [
        (json!({"kty": "oct", "k": "AAAA"}), "secret"),
        (with("rsa", "d", json!("AAAA")), "secret"),
        (with("p256", "d", json!("AAAA")), "secret"),
        (with("rsa", "use", json!(1)), "`use`"),
        (with("rsa", "key_ops", json!(["sign"])), "`key_ops`"),
        (
            with("rsa", "n", json!("a b")),
            "the key `rsa` is ignored: it has a number that is not base64",
        ),
        (with("rsa", "alg", json!("ES256")), "`alg`"),
        (with("rsa", "alg", json!("HS256")), "`alg`"),
        (with("rsa", "alg", json!("none")), "`alg`"),
        (with("rsa", "alg", json!(5)), "`alg`"),
        (with("rsa", "n", json!("AQAB")), "must be RSA"),
        (with("rsa", "n", json!("===")), "must be RSA"),
        (with("rsa", "e", json!("AQ")), "must be RSA"),
        (with("rsa", "e", json!(null)), "must be RSA"),
        (with("p256", "crv", json!("secp256k1")), "must be RSA"),
        (with("p256", "crv", json!("P-384")), "must be RSA"),
        (with("p256", "crv", json!("P-521")), "must be RSA"),
        (with("p256", "x", json!("AAAA")), "must be RSA"),
        (with("p521", "y", jwk("p384")["y"].clone()), "must be RSA"),
        (with("p256", "y", jwk("p256")["x"].clone()), "must be RSA"),
        (with("p384", "y", jwk("p384")["x"].clone()), "must be RSA"),
        (with("p521", "y", jwk("p521")["x"].clone()), "must be RSA"),
        (with("p256", "x", json!(encode([0xff; 32]))), "must be RSA"),
        (with("ed25519", "x", json!("AAAA")), "must be RSA"),
        (with("ed25519", "crv", json!("X25519")), "must be RSA"),
        (with("ed25519", "crv", json!("Ed448")), "must be RSA"),
        (with("rsa", "kty", json!(null)), "must be RSA"),
        (with("rsa", "kty", json!("DSA")), "must be RSA"),
        (json!("key"), "must be RSA"),
    ] {
        let alone = parse(std::slice::from_ref(&bad)).unwrap().remark();
        assert!(
            alone.contains("no usable key") && alone.contains(why),
            "{alone}, not {why}"
        );
        let set = parse(&[bad, jwk("p384")]).unwrap();
        assert_eq!((set.jwks.len(), set.ignored.len()), (1, 1), "{why}");
    }
}

#[test]
fn an_invalid_key_set_is_refused() {
    for text in [
        "",
        "[]",
        "{}",
        r#"{"keys": {}}"#,
        r#"{"keys": [], "keys": []}"#,
        "<html>",
    ] {
        assert!(JwkSet::parse(text.as_bytes()).is_err(), "{text}");
    }
    let many: Vec<_> = (0..257).map(|id| with("p256", "kid", json!(format!("{id}")))).collect();
    assert!(parse(&many).err().unwrap().contains("256 keys"));
    assert_eq!(parse(&many[..256]).unwrap().jwks.len(), 256);
}

#[test]
fn duplicate_keys_are_ignored_but_ids_may_repeat() {
    assert_eq!(parse(&[jwk("rsa"), jwk("rsa")]).unwrap().jwks.len(), 1);
    let same_id = [jwk("rsa"), with("rsa-next", "kid", json!("rsa"))];
    assert_eq!(parse(&same_id).unwrap().jwks.len(), 2);
}

#[test]
fn keys_for_encryption_are_ignored_in_silence_and_few_others_are_named() {
    let keys = [
        with("rsa", "use", json!("enc")),
        with("rsa", "alg", json!("RSA-OAEP")),
        jwk("p256"),
    ];
    let set = parse(&keys).unwrap();
    assert_eq!((set.jwks.len(), set.remark()), (1, String::new()));
    let remark = parse(&vec![json!({"kid": "x".repeat(1000)}); 200]).unwrap().remark();
    assert!(
        remark.len() < 700 && remark.ends_with("further ignored keys: 197"),
        "{remark}"
    );
}

#[test]
fn numbers_of_a_key_may_have_padding_and_any_number_of_leading_zeros() {
    let n = URL_SAFE_NO_PAD.decode(jwk("rsa")["n"].as_str().unwrap()).unwrap();
    assert!(is_usable(with("rsa", "n", json!(STANDARD.encode(n)))));
    // The first byte of every second coordinate of this curve is zero.
    let keys = std::iter::repeat_with(|| EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap());
    let mut points = keys.map(|key| key.public_key().as_ref().to_vec());
    let point = points.find(|point| point[1] == 0).unwrap();
    let short = &point[2..67];
    let long = [&[0], &point[67..]].concat();
    let key = json!({"kty": "EC", "crv": "P-521", "x": encode(short), "y": encode(long), "alg": null, "d": null});
    assert!(is_usable(key));
}

#[tokio::test]
async fn a_certificate_gives_its_key_and_its_authority_gives_none() {
    let authority = Authority::new("an authority").unwrap();
    let issuer = authority.client("issuer").unwrap();
    let next = authority.client("next").unwrap();
    let key = ::pem::parse(&issuer.key).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.contents()).unwrap();
    let message = format!("{}.{}", encode(r#"{"alg":"ES256"}"#), encode("{}"));
    let signature = key
        .sign(&aws_lc_rs::rand::SystemRandom::new(), message.as_bytes())
        .unwrap();
    let chain = [&*authority.certificate, &next.certificate, &issuer.certificate].concat();
    let fixture = open(&json!({"algorithm": "public-key", "public_key": chain}));
    assert_eq!(fixture.says(&format!("{message}.{}", encode(signature))).await, "allow");
    for (text, keys) in [(&chain, 2), (&authority.certificate, 1)] {
        assert_eq!(VerificationKey::from_pem(text.as_bytes()).unwrap().len(), keys);
    }
}
