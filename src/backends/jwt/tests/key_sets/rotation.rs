//! New, unknown and withdrawn keys.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};

use super::*;

#[tokio::test]
async fn a_new_key_is_fetched_with_its_first_token() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    test.issuer.answer(set(&["rsa", "rsa-next"], "2"));
    assert_eq!(test.fixture.says(&test.tokens.next_token()).await, "allow");
    assert_eq!(test.says_of("RS256").await, "allow", "the old key is still valid");
    test.issuer.answer(set(&["rsa-next"], "3"));
    test.fixture.clock.advance(Duration::from_secs(31));
    assert_eq!(test.says_of("ES256").await, UNKNOWN, "this fetches");
    assert_eq!(test.says_of("RS256").await, UNKNOWN, "its key is gone");
}

#[tokio::test]
async fn unknown_key_ids_cause_at_most_four_fetches_in_thirty_seconds() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    for round in 1..3 {
        for at in 0..50 {
            let answer = test.answer_for_id(100 * round + at).await;
            assert!(answer == UNAVAILABLE || at < 4 && answer == UNKNOWN, "{at}: {answer}");
        }
        assert!(test.issuer.requests().len() <= 1 + 4 * round);
        assert_eq!(test.says_of("RS256").await, "allow");
        test.fixture.clock.advance(Duration::from_secs(30));
    }
    assert!(test.issuer.requests().len() > 5, "the limit never ends");
}

#[tokio::test]
async fn tokens_of_another_issuer_neither_delay_a_new_key_nor_fail_during_an_outage() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    for _ in 0..20 {
        assert_eq!(test.answer_for_id(1).await, UNKNOWN);
    }
    assert_eq!(test.issuer.requests().len(), 2);
    test.issuer.answer(set(&["rsa-next"], "2"));
    assert_eq!(test.fixture.says(&test.tokens.next_token()).await, "allow");
    test.issuer.answer(JwksResponse::HangUp);
    test.fixture.clock.advance(Duration::from_secs(31));
    assert_eq!(test.answer_for_id(2).await, UNAVAILABLE);
    assert_eq!(test.answer_for_id(1).await, UNKNOWN);
}

#[tokio::test]
async fn a_rotation_without_a_new_key_id_causes_a_fetch() {
    for id in [Value::Null, json!("same")] {
        let new_key = || {
            let key = Ed25519KeyPair::generate().unwrap();
            let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": encode(key.public_key()), "kid": id});
            let header = json!({"alg": "EdDSA", "kid": id})
                .to_string()
                .replace(r#","kid":null"#, "");
            let message = format!("{}.{}", encode(header), encode("{}"));
            let token = format!("{message}.{}", encode(key.sign(message.as_bytes())));
            (raw(JSON, json!({"keys": [jwk]}).to_string()), token)
        };
        let ((old_set, old), (new_set, new)) = (new_key(), new_key());
        let test = start(old_set, json!({})).await;
        assert_eq!(test.fixture.says(&old).await, "allow");
        test.issuer.answer(new_set);
        assert_eq!(test.fixture.says(&new).await, "allow", "{id}");
        for _ in 0..10 {
            assert_eq!(test.fixture.says(&old).await, "ignore TOKEN_BAD_SIGNATURE");
        }
        assert!(test.issuer.requests().len() <= 3);
    }
}

#[tokio::test]
async fn a_set_without_usable_keys_withdraws_all_keys_also_from_the_disk() {
    for keys in [json!([]), json!([{"kty": "OKP", "crv": "Ed448", "x": "AAAA"}])] {
        let test = start(set(&["rsa"], "1"), json!({})).await;
        test.issuer.answer(raw(JSON, json!({"keys": keys}).to_string()));
        test.fetch_again().await;
        let health = test
            .health_when(|health| health.status == ProviderStatus::Failing)
            .await;
        assert!(health.error.contains("no usable key"), "{health:?}");
        assert_eq!(test.says_of("RS256").await, UNKNOWN);
        test.issuer.answer(JwksResponse::HangUp);
        let restarted = open_in(test.dir.path().into(), &settings(&test.issuer, json!({})));
        let answer = restarted.answer(&test.tokens.token("RS256", "pyjwt")).await;
        assert_eq!(in_words(&answer), UNAVAILABLE);
    }
}
