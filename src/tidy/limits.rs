//! Compares the list of limits in the manual with the constants that its comments name.

use std::fs;
use std::path::Path;

use portcullis_model::text::byte_size;

/// The code of a module, such as `server/admin` or `model/auth/rules/topic`.
fn code_of(module: &Path) -> String {
    let own = fs::read_to_string(module.with_extension("rs")).unwrap_or_default();
    let children = fs::read_dir(module).into_iter().flatten();
    let children = children.map(|child| code_of(&child.unwrap().path()));
    own + &children.collect::<String>()
}

/// The values of all constants with this name that are a number, a product or a shift.
fn values(code: &str, name: &str) -> Vec<usize> {
    let value = |declaration: &str| {
        let expression = declaration.split_once(';')?.0.split_once("= ")?.1.replace('_', "");
        let (product, bits) = expression.split_once(" << ").unwrap_or((&expression, "0"));
        let product: Option<usize> = product
            .split(" * ")
            .map(|factor| factor.parse::<usize>().ok())
            .product();
        Some(product? << bits.parse::<u32>().ok()?)
    };
    code.split(&format!("const {name}:"))
        .skip(1)
        .filter_map(value)
        .collect()
}

#[test]
fn the_manual_states_the_limits_of_the_code() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manual = fs::read_to_string(root.join("docs/limits.md")).unwrap();
    let rows: Vec<_> = manual.lines().filter_map(|row| row.split_once("<!-- ")).collect();
    assert!(rows.len() > 50);
    let mut outdated = Vec::new();
    for (row, comment) in rows {
        let (_input, limit) = row.split_once(':').unwrap();
        let limit = limit.replace(',', "").replace([';', '.'], " ");
        let mut names = comment.split(' ').take_while(|word| *word != "-->");
        let code = code_of(&root.join("src").join(names.next().unwrap()));
        let is_stated = |value: &usize| {
            [byte_size(*value), value.to_string()]
                .iter()
                .any(|text| limit.contains(&format!(" {text} ")))
        };
        for name in names {
            let values = values(&code, name);
            if !values.iter().any(is_stated) {
                outdated.push(format!("{row}: {name} is {values:?}"));
            }
        }
    }
    assert!(outdated.is_empty(), "{outdated:#?}");
}
