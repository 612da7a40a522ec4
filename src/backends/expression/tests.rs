//! Evaluates expressions for one client.

mod limits;
mod operators;

use portcullis_model::auth::{Credentials, Secret};
use proptest::prelude::{any, prop, prop_oneof, proptest};
use proptest::strategy::{Just, Strategy};

use super::Precondition;

fn ada() -> Credentials {
    Credentials {
        listener: "tcp:default".to_owned(),
        client_id: "v1-dev-7".to_owned(),
        username: "Ada@tenant-a".to_owned(),
        password: Some(Secret::new("lovelace")),
        peer_host: "10.1.2.3".to_owned(),
        peer_port: 50_123,
        cert_common_name: "ada".to_owned(),
        client_attrs: [("tns", "acme"), ("level", "3"), ("none", "")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..Credentials::default()
    }
}

fn compile(text: &str) -> Precondition {
    Precondition::compile(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn holds(text: &str) -> Result<bool, String> {
    compile(text).holds(&ada())
}

#[track_caller]
fn assert_all(expected: bool, texts: &[&str]) {
    for text in texts {
        assert_eq!(holds(text), Ok(expected), "{text}");
    }
}

#[track_caller]
fn assert_fails(texts: &[(&str, &str)]) {
    for (text, expected) in texts {
        let error = holds(text).expect_err(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[track_caller]
fn assert_refused(texts: &[(&str, &str)]) {
    for (text, expected) in texts {
        let error = Precondition::compile(text).err().expect(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn an_address_is_tested_against_networks() {
    assert_all(
        true,
        &[
            "in_network(peerhost, 'fd00::/8', '10.1.0.0/16')",
            "'::ffff:10.1.2.3'.in_network('10.1.2.3')",
        ],
    );
    assert_all(
        false,
        &[
            "in_network(peerhost, '10.1.2.4/31', '::/0')",
            "in_network(zone, '0.0.0.0/0')",
        ],
    );
    assert_refused(&[
        (
            "in_network(peerhost, '10.1.0.0/33')",
            "must be a string literal such as",
        ),
        ("in_network(peerhost, username)", "must be a string literal such as"),
    ]);
}

#[test]
fn cel_expressions_are_evaluated() {
    assert_all(
        true,
        &[
            "listener == 'tcp:default' && username.startsWith(\"Ada\")",
            "username.endsWith('tenant-a') && username.contains('@') && !username.contains('#')",
            "username.matches(r'^\\w+@tenant-[a-z]$') || false",
            "peer_port > 1024 && peer_port < 65536u && peer_port == 50123 && peer_port != 1.5",
            "peer_host == '10.1.2.3' && peer_host < '11'",
            "size(username) == 12 && username.size() == 12 && size(client_attrs) == 3 && size('é') == 1",
            "zone == '' && cert_subject == \"\" && auth_method == ''",
            "'tns' in client_attrs && !('x' in client_attrs) && zone in ['', 'eu'] && !(1 in [2, 3])",
            "client_attrs.tns == 'acme' && client_attrs['tns'] == 'acme'",
            "has(client_attrs.tns) && !has(client_attrs.other)",
            "peer_port > 1024 ? listener == 'tcp:default' : false",
            "2 + 3 * 4 == 14 && (2 + 3) * 4 == 20 && 7 / 2 == 3 && 7 % 2 == 1 && -3 < 0 && 7.0 / 2.0 == 3.5",
            "'a' + 'b' == 'ab' && [1] + [2] == [1, 2] && 1 == 1.0 && 1 != 'x' && null == null",
            "1 < 1.5 && -1 > -1.5 && client_attrs['tns'].startsWith('ac') && startsWith(username, 'Ada')",
            "[3, 1, 2][1] == 1 && string(7) == '7' && int('7') + 1 == 8 && double('1.5') == 1.5 && bool('true')",
            "int(3.9) == 3 && string(true) == 'true' && string(1.5) == '1.5'",
            "false || (username == 'x' ? false : true)",
        ],
    );
    assert_all(
        false,
        &["false", "!true", "username == 'ada'", "1 in []", "1 == 2 || 'a' < 'A'"],
    );
}

#[test]
fn and_and_or_ignore_the_error_of_a_side_if_the_other_decides() {
    assert_all(
        true,
        &["client_attrs.x == 'a' || true", "true || client_attrs.x == 'a'"],
    );
    assert_all(false, &["client_attrs.x == 'a' && false", "1 / 0 == 1 && false"]);
    assert_fails(&[
        ("client_attrs.x == 'a' || false", "client attribute `x` is missing"),
        ("true && client_attrs.x == 'a'", "client attribute `x` is missing"),
        ("'a' && true", "no matching overload for '_&&_'"),
    ]);
}

#[test]
fn loops_iterate_over_lists_and_keys() {
    assert_all(
        true,
        &[
            "tokens(client_id, '-').exists(part, part == 'dev')",
            "['Ada', 'Bob'].exists(name, username.startsWith(name))",
            "tokens(client_id, '-').all(part, size(part) < 4)",
            "[1, 2, 3].exists_one(n, n > 2) && ![1, 2].exists_one(n, n > 0)",
            "[1, 2, 3].filter(n, n > 1) == [2, 3] && [1, 2].map(n, n * 2) == [2, 4]",
            "[1, 2, 3].map(n, n > 1, n * n) == [4, 9] && [].all(n, false) && ![].exists(n, true)",
            "client_attrs.exists(key, key == 'tns' && client_attrs[key] == 'acme')",
            "[1, 0].exists(n, 1 / n == 1) && [0, 1].exists(n, 1 / n == 1)",
            "['a'].exists(username, username == 'a') && username != 'a'",
            "[1, 2].all(a, [3, 4].all(b, a < b))",
        ],
    );
    assert_fails(&[
        ("[0, 2].exists(n, 1 / n == 1)", "division by zero"),
        ("username.all(c, true)", "expected iterable, got string"),
    ]);
    assert_refused(&[
        ("[1].all(a.b, true)", "must be a simple name"),
        ("[1].all(a, true) && a == 1", "no variable `a`"),
    ]);
}

#[test]
fn emqx_expressions_can_be_pasted() {
    assert_all(
        true,
        &[
            "str_eq(listener,'tcp:default')",
            "str_eq(nth(1,tokens(clientid,'-')),'v1')",
            "regex_match(peerhost, '^10\\.1\\.\\d+\\.\\d+$')",
            "str_eq(concat([clientid, '/', peerport]), 'v1-dev-7/50123')",
            "iif(is_empty(client_attrs.other), 'true', 'false')",
            "iif(client_attrs.other, false, true)",
            "iif(str_eq(zone, ''), str_neq(username, ''), 'false')",
            "str_eq(coalesce(client_attrs.other, client_attrs.none, client_attrs.tns), 'acme')",
            "str_eq(coalesce([client_attrs.other, 'x']), 'x')",
            "str_eq(coalesce(regex_extract(username, '@(.*)$')), 'tenant-a')",
            "str_eq(coalesce(client_attrs.other), '')",
            "num_gt(peerport, 1024)",
            "is_empty(zone)",
            "any_to_str(true)",
        ],
    );
    assert_all(
        false,
        &[
            "str_eq(username,'')",
            "str_eq(listener,'ssl:default')",
            "is_empty(username)",
            "username",
            "zone",
            "not('true')",
            "concat('tr', 'ues')",
        ],
    );
    // `coalesce` and `iif` accept missing attributes, and no other error.
    assert_fails(&[
        ("str_eq(client_attrs.other, 'x')", "client attribute `other` is missing"),
        (
            "coalesce(lower(1), 'true')",
            "`lower` needs string as argument 1, not int",
        ),
        (
            "iif(true, client_attrs.other, 'x')",
            "client attribute `other` is missing",
        ),
    ]);
}

#[test]
fn emqx_functions_return_what_they_return_in_emqx() {
    assert_all(
        true,
        &[
            "str_comp('a', 'b') == 'lt' && str_comp(2, '2') == 'eq' && str_comp('b', 'a') == 'gt'",
            "str_neq('a', 'b') && str_lt('a', 'b') && str_lte('a', 'a') && str_gt('b', 'a') && str_gte('b', 'b')",
            "num_comp(1, 2) == 'lt' && num_eq(1, 1.0) && num_neq(1, 2) && num_lt(1, 2) && num_lte(2, 2) && num_gt(2, 1) && num_gte(2, 2)",
            "lower('ÄB') == 'äb' && upper('äb') == 'ÄB' && reverse('añb') == 'bña' && strlen('añb') == 3",
            "trim('  a ') == 'a' && ltrim(' a ') == 'a ' && rtrim(' a ') == ' a'",
            "trim('xyaxy', 'yx') == 'a' && ltrim('xxax', 'x') == 'ax' && rtrim('xxax', 'x') == 'xxa'",
            "substr('añbc', 1) == 'ñbc' && substr('añbc', 1, 2) == 'ñb' && substr('a', 5) == ''",
            "split('a,,b', ',') == ['a', 'b'] && split('a,,b', ',', 'notrim') == ['a', '', 'b']",
            "split('a,b,c', ',', 'leading') == ['a', 'b,c'] && split('a,b,c', ',', 'trailing') == ['a,b', 'c']",
            "split(',b', ',', 'leading') == ['b'] && split(',b', ',', 'leading_notrim') == ['', 'b'] && split('a', '') == ['a']",
            "tokens('a-_b', '_-') == ['a', 'b'] && tokens('a\\nb', 'x', 'nocrlf') == ['a', 'b']",
            "nth(2, ['a', 'b']) == 'b' && nth('1', ['a']) == 'a' && nth(3, ['a']) == ''",
            "concat('a', 1) == 'a1' && concat(['a', true]) == 'atrue' && concat('a', 'b', 'c') == 'abc'",
            "join_to_string(['a', 1]) == 'a, 1' && join_to_string('-', ['a', 'b']) == 'a-b'",
            "replace('a.b.c', '.', '-') == 'a-b-c' && replace('a.b.c', '.', '-', 'leading') == 'a-b.c'",
            "replace('a.b.c', '.', '-', 'trailing') == 'a.b-c' && replace('a', '', 'x') == 'a'",
            "regex_match('a1', '[0-9]') && !regex_match('a', '[0-9]') && regex_replace('a1b2', '[0-9]', '<&>') == 'a<1>b<2>'",
            "regex_extract('2021-05', '(\\d+)-(\\d+)') == ['2021', '05'] && regex_extract('x', '(\\d)') == []",
            "find('eeabcabcee', 'abc') == 'abcabcee' && find('eeabcabcee', 'abc', 'trailing') == 'abcee' && find('a', 'x') == ''",
            "pad('a', 3) == 'a  ' && pad('a', 3, 'leading', '0') == '00a' && pad('a', 4, 'both', '-') == '-a--' && pad('abc', 1) == 'abc'",
            "rm_prefix('a/b', 'a/') == 'b' && rm_prefix('b', 'a/') == 'b' && ascii('A') == 65",
            "unescape(r'a\\n\\x41') == 'a\\nA' && is_empty_val([]) && is_empty_val('') && !is_empty_val(0)",
            "bin2hexstr('az') == '617A' && hexstr2bin('617a') == 'az' && int2hexstr(255) == 'FF' && int2hexstr(-15) == '-F'",
            "base64_encode('a?>') == 'YT8+' && base64_encode('a?>', 'urlsafe') == 'YT8-' && base64_encode('a', 'no_padding') == 'YQ'",
            "base64_decode('YQ==') == 'a' && base64_decode('YT8-', 'urlsafe') == 'a?>' && base64_decode('YQ', 'no_padding', 'urlsafe') == 'a'",
            "topic_match('a/b', 'a/+') && topic_match('a', 'a/#') && topic_match('a/b/c', '#') && !topic_match('a/b', '+') && !topic_match('$SYS/a', '#')",
            "topic_join(['a', 1]) == 'a/1' && topic_join('a', 'b') == 'a/b' && topic_join('a/', 'b') == 'a/b' && topic_split('a//b') == ['a', '', 'b']",
            "map_to_range('a', 0, 9) == 7 && map_to_range(12, 1, 5) == 3 && map_to_range('ab', 0, 99) == 30",
            "json_value('{\"a\": {\"b\": [1, \"x\"]}}', 'a.b') == [1, 'x'] && json_value('{}', 'a') == null && json_value('no', 'a') == null",
            "jwt_value('e30.eyJzdWIiOiJhZGEifQ.c2ln', 'sub') == 'ada'",
            "not(false) && not('false') == 'true'",
        ],
    );
    assert_fails(&[
        ("nth(0, ['a'])", "`nth` counts from 1"),
        ("nth('x', ['a'])", "`nth` needs a number"),
        ("num_eq('1', 1)", "`num_eq` needs number as argument 1, not string"),
        (
            "str_eq([1], 'a')",
            "`str_eq` needs string or number as argument 1, not list",
        ),
        ("substr('a', -1)", "0 or more"),
        ("hexstr2bin('zz') == ''", "hexadecimal"),
        ("hexstr2bin('ff') == ''", "UTF-8"),
        ("base64_decode('YQ') == ''", "base64"),
        ("unescape(r'\\q') == ''", "escape"),
        ("topic_join('', 'a') == ''", "not empty"),
        ("map_to_range('', 1, 2) == 1", "not empty"),
        ("map_to_range(1, 2, 1) == 1", "lower bound"),
        ("jwt_value('a.b', 'sub')", "three parts"),
        ("pad('a', 3, 'up') == ''", "`both`"),
        ("not('x')", "true or false"),
    ]);
}

#[test]
fn a_result_that_is_neither_boolean_nor_string_is_an_error() {
    assert_fails(&[
        ("1", "the result is int"),
        ("[true]", "the result is list"),
        ("client_attrs", "the result is map"),
        ("null", "the result is null"),
        ("1 < 'a'", "no matching overload for '_<_' applied to '(int, string)'"),
        ("1 + 'a' == 2", "`add` does not support int and string"),
        ("9223372036854775807 + 1 > 0", "out of range"),
        ("1 / 0 == 1", "division by zero"),
        ("1.5 % 2.0 == 1.0", "`rem` does not support float and float"),
        ("!username", "no matching overload for '!_'"),
        ("username ? true : false", "expected bool, got string"),
        ("[1][1] == 1", "out of range"),
        ("username[0] == 'A'", "no matching overload"),
        ("has(client_attrs.tns.x)", "no matching overload"),
    ]);
}

#[test]
fn string_literals_of_emqx_and_cel_are_both_read() {
    assert_all(
        true,
        &[
            r"'^\d+$' == r'^\d+$' && 'a\.b' == r'a\.b'",
            r#""\w\1" == r'\w\1' && "\w" == r"\w""#,
            r"'\n\x41\101\u00e9\\' == unescape(r'\n') + 'AAé' + r'\' && R'\b' == r'\b'",
            r#"""" \" """ == ' " ' // '\d'"#,
        ],
    );
    assert_refused(&[
        (
            r"regex_match(zone, '\bx')",
            "line 1, column 19: `\\b` differs between CEL and EMQX",
        ),
        (r"zone == '\?'", "`\\?` differs"),
        (r"zone == '\d\''", "line 1, column 9: "),
        (r"zone == 'unterminated \d", "line 1, column 9: "),
        ("f('\\d',\n  g('\\dé', h))", "line 2, column 12: "),
    ]);
}

#[test]
fn errors_without_a_client_are_found_when_compiling_with_their_position() {
    assert_refused(&[
        ("usrname == 'a'", "line 1, column 1: there is no variable `usrname`"),
        (
            "true &&\n  pasword == 'a'",
            "line 2, column 3: there is no variable `pasword`",
        ),
        ("password == 'a'", "line 1, column 1: `password` is a secret"),
        ("str_eq(auth_data, 'a')", "line 1, column 8: `auth_data` is a secret"),
        ("cn == 'a'", "`cert_common_name`"),
        (
            "str_equals(username, 'a')",
            "line 1, column 11: there is no function `str_equals`",
        ),
        ("str_eq(username)", "`str_eq` takes 2 arguments, not 1"),
        ("substr(username)", "`substr` takes 2 to 3 arguments, not 1"),
        ("concat()", "`concat` takes at least 1 arguments, not 0"),
        ("coalesce()", "`coalesce` takes at least 1 arguments, not 0"),
        ("iif(true, 'a')", "`iif` takes 3 arguments, not 2"),
        ("getenv('HOME')", "`getenv` is not available"),
        ("timestamp_s() > 3", "`timestamp_s` is not available"),
        ("rand_int(3) == 1", "`rand_int` is not available"),
        (".lower(zone) == ''", "there is no function `.lower`"),
        ("_f_(zone) == ''", "there is no function `_f_`"),
        ("username.name == 'a'", "has no fields"),
        ("has(username)", "invalid argument to has()"),
        (
            "regex_match(username, '(')",
            "line 1, column 23: invalid pattern: unclosed group",
        ),
        ("regex_match(username, zone)", "must be a string literal"),
        ("username.matches('(a{1000}){1000}')", "too large"),
        ("{'a': 1}['a'] == 1", "maps, messages and bytes are not supported"),
        ("b'a' == b'a'", "maps, messages and bytes are not supported"),
        ("client_attrs.?tns == 'a'", "unsupported syntax"),
        ("'é' == usrname", "line 1, column 8: "),
        ("username ==", "line 1, column 12: "),
        ("username == 'a' and true", "line 1, column 17: "),
        ("99999999999999999999 == 1", "invalid int literal"),
        ("", ""),
        ("  // comment", ""),
    ]);
}

#[test]
fn errors_do_not_contain_properties_of_the_client() {
    for text in [
        "int(username) == 1",
        "client_attrs[username] == ''",
        "username < 1",
        "username + 1 == ''",
        "username[username] == ''",
        "lower([username]) == ''",
    ] {
        let error = holds(text).expect_err(text);
        assert!(!error.contains("tenant"), "{error}");
    }
}

/// Pieces that often form a valid expression.
fn piece() -> impl Strategy<Value = String> {
    let known = prop::sample::select(vec![
        "username",
        "client_attrs",
        ".tns",
        "peer_port",
        "(",
        ")",
        "[",
        "]",
        "{",
        "}",
        ",",
        "?",
        ":",
        "!",
        "-",
        "+",
        "*",
        "/",
        "%",
        " == ",
        " < ",
        " && ",
        " || ",
        " in ",
        "'x'",
        "\"y\"",
        "'\\d'",
        "'\\",
        "r'",
        "1",
        "1u",
        "0x",
        "1e9",
        "true",
        "null",
        "has(",
        ".exists(x, ",
        ".map(",
        "str_eq(",
        "nth(",
        "tokens(",
        "coalesce(",
        "regex_match(",
        "concat(",
        "\n",
        "é",
        "//",
        "'''",
        "`",
    ]);
    prop_oneof![9 => known.prop_map(str::to_owned), 1 => any::<String>(), 1 => Just(" ".to_owned())]
}

proptest! {
    #[test]
    fn no_text_makes_compiling_or_evaluating_panic(text in any::<String>(), pieces in prop::collection::vec(piece(), 0..40)) {
        for text in [text, pieces.concat()] {
            if let Ok(compiled) = Precondition::compile(&text) {
                let _result = compiled.holds(&ada());
            }
        }
    }

    #[test]
    fn raw_literals_are_read_unchanged(text in "[^'\r\u{fdd0}]{0,40}") {
        let client = Credentials { username: text.clone(), ..ada() };
        if !text.contains('\n') {
            assert_eq!(compile(&format!("username == r'{text}'")).holds(&client), Ok(true));
        }
    }
}

#[test]
fn pattern_classes_are_ascii() {
    assert_all(
        true,
        &[
            r"regex_match('123-ab_c- x', '^\d{3}-[\w-]+\s\S$')",
            r"!regex_match('٣', '^\d$') && !regex_match('é', '^\w$') && regex_match('é', '^\W$') && regex_match('é', '^.$')",
            r"regex_match('a b c', r'\bb\b') && !regex_match('abc', r'\bb\b') && regex_match(r'a\d', r'a\\d')",
        ],
    );
}

#[test]
fn replacements_refer_to_groups_as_in_emqx() {
    assert_all(
        true,
        &[
            r"regex_replace('x a@b y c@d', '(\w+)@(\w+)', r'\2 at \g{1}') == 'x b at a y d at c'",
            r"regex_replace('x a@b', '(\w+)@(\w+)', r'<&>\&\\$1') == r'x <a@b>&\$1'",
            r"regex_replace('x a@b y', '(\w+)@(\w+)', r'\9') == 'x  y'",
            "regex_replace('aé', 'x*', '-') == '-a-é-'",
        ],
    );
}
