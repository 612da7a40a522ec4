//! Tests the limits for size, depth and work.

use portcullis_model::auth::Credentials;

use super::{ada, assert_refused, compile};
use crate::expression::call::{MAX_WORK, WorkBudget};

#[test]
fn long_and_deep_expressions_are_refused() {
    assert_refused(&[
        (&"a".repeat(5000), "longer than 4096 bytes"),
        (&"+a".repeat(600), "more than 1000 words"),
        (&"(".repeat(33), "more than 32 brackets"),
        (&format!("1{} == 1", "+1".repeat(80)), "nests deeper than 32"),
    ]);
}

#[test]
fn the_deepest_expressions_need_a_quarter_of_the_stack_of_a_thread() {
    let nest = |open: &str, depth: usize, inner: &str, close: &str| {
        format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
    };
    for text in [
        nest("!(", 30, "true", ")"),
        nest("coalesce(", 31, "'true'", ")"),
        nest("(0 + ", 30, "1", ")") + " == 1",
        nest("[1].all(n, ", 15, "n == 1", ")"),
        nest("(false < ", 30, "true", ")"),
    ] {
        let precondition = compile(&text);
        let thread = std::thread::Builder::new().stack_size(512 << 10);
        let result = thread
            .spawn(move || precondition.holds(&ada()))
            .unwrap()
            .join()
            .unwrap();
        assert_eq!(result, Ok(true), "{text}");
    }
}

/// Expressions that need too much work for a client with a long name.
fn hostile() -> Vec<String> {
    let doubling = (0..25).fold("username".to_owned(), |inner, _| format!("replace({inner}, 'a', 'aa')"));
    let ten = "['0','1','2','3','4','5','6','7','8','9']";
    vec![
        format!("{doubling} == ''"),
        format!("true && {doubling} == ''"),
        "pad('a', 9000000000) == ''".to_owned(),
        "pad('a', 60000, 'both', 'aaaaaaaaaa') == ''".to_owned(),
        "split(username, 'a', 'notrim').all(t, true)".to_owned(),
        "topic_split(replace(username, 'a', '/')).all(t, true)".to_owned(),
        "regex_match(username, '^(a|aa|aaa){1,60}$')".to_owned(),
        "regex_match(username, '(?:a?){60}a{60}')".to_owned(),
        "regex_replace(username, '', username) == ''".to_owned(),
        "regex_replace(username, 'a*[^a]|a', 'b') == ''".to_owned(),
        "regex_extract(username, '(a*)*(a*)*(a*)*$') == []".to_owned(),
        format!("{ten}.map(n, username + n) == []"),
        format!("{ten}.all(n, replace(username, 'a', username) != n)"),
        format!("{ten}.map(n, {ten}) + {ten}.map(n, username) == []"),
        "jwt_value(concat('a.', username, '.b'), 'a') == null && jwt_value(concat('a.', username, '.b'), 'b') == null"
            .to_owned(),
        vec!["trim(username, username) != username"; 20].join(" && "),
        vec!["username"; 25].join(" + ") + " == ''",
        format!("{ten}.all(a, {ten}.all(b, {ten}.all(c, {ten}.all(d, a != username))))"),
    ]
}

#[test]
fn expensive_expressions_are_stopped_after_the_same_work_each_time() {
    let client = Credentials {
        username: "a".repeat(60_000),
        ..ada()
    };
    for text in hostile() {
        let precondition = compile(&text);
        let runs = [(); 2].map(|()| {
            let budget = WorkBudget::new();
            (precondition.holds_within(&client, &budget), budget.used())
        });
        assert_eq!(runs[0], runs[1], "{text}");
        let error = runs[0].0.as_ref().expect_err(&text);
        assert!(error.contains("too much work"), "{text}: {error}");
    }
}

#[test]
fn usual_expressions_need_a_small_part_of_the_budget() {
    for text in [
        "str_eq(listener,'tcp:default')",
        "listener == 'tcp:default' && username.startsWith('Ada') && peer_port > 1024",
        "regex_match(username, '^[a-zA-Z0-9_.-]{1,32}@tenant-[a-z]+$')",
        "tokens(client_id, '-').exists(part, part == 'dev') && client_attrs.tns == 'acme'",
    ] {
        let budget = WorkBudget::new();
        assert_eq!(compile(text).holds_within(&ada(), &budget), Ok(true), "{text}");
        assert!(budget.used() < MAX_WORK / 50, "{text}: {}", budget.used());
    }
}

#[test]
fn no_operator_ignores_an_exhausted_budget() {
    let client = Credentials {
        username: "a".repeat(60_000),
        ..ada()
    };
    let expensive = "replace(username, 'a', 'aaaaaaaaaaaaaaaaaaaa')";
    for text in [
        format!("size({expensive}) > 1 || true"),
        format!("size({expensive}) > 1 && false"),
        format!("coalesce({expensive}, 'true')"),
        format!("iif({expensive}, 'true', 'true')"),
        format!("is_empty({expensive})"),
        format!("[1, 2].exists(n, n == 2 || size({expensive}) > 1)"),
    ] {
        let error = compile(&text).holds(&client).expect_err(&text);
        assert!(error.contains("too much work"), "{text}: {error}");
    }
}

#[test]
fn only_the_variables_that_are_read_use_the_budget() {
    let client = Credentials {
        username: "a".repeat(2 * MAX_WORK),
        ..ada()
    };
    assert!(compile("username == 'a'").holds(&client).is_err());
    assert_eq!(compile("client_id == 'v1-dev-7'").holds(&client), Ok(true));
}
