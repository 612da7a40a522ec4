//! Tests that operators fail for values that they cannot judge.

use super::{assert_all, assert_fails};

#[test]
fn a_client_cannot_pass_a_comparison_with_nan() {
    assert_all(
        true,
        &["double('1.5') < 2", "2.0 >= double('2')", "!(double('1') > 5.0)"],
    );
    assert_fails(&[
        ("!(double('NaN') > 5.0)", "`>` cannot compare NaN"),
        ("!(double('NaN') >= 5)", "`>=` cannot compare NaN"),
        ("!(5.0 < double('nan'))", "`<` cannot compare NaN"),
        ("[0.0 / 0.0].all(x, !(x <= 5.0))", "`<=` cannot compare NaN"),
    ]);
}

#[test]
fn a_client_cannot_pass_a_search_of_its_attributes_with_a_value_that_is_no_name() {
    assert_all(
        true,
        &[
            "null in [1, null]",
            "[1] in [[1]]",
            "!(1 in client_attrs)",
            "!(1.5 in client_attrs)",
        ],
    );
    assert_fails(&[
        (
            "!(json_value('{}', 'role') in client_attrs)",
            "`in` needs the name of an attribute",
        ),
        ("!([1] in client_attrs)", "`in` needs the name of an attribute"),
        (
            "[client_attrs].all(map, !(map in map))",
            "`in` needs the name of an attribute",
        ),
        ("'a' in username", "`in` needs a list or `client_attrs`"),
    ]);
}
