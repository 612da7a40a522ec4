//! Yes and no, as people, databases and spreadsheets write them.

/// Spreadsheets write `TRUE` and `FALSE` in their own language.
const YES: &str = "true t yes y 1 1.0 on ja wahr waar oui vrai si sí sì sim vero verdadero verdadeiro";
const NO: &str = "false f no n 0 0.0 off nein nee falsch onwaar non faux não falso";

/// Ignores letter case and surrounding spaces. `None` for any other text, also an empty one.
pub fn parse_yes_no(text: &str) -> Option<bool> {
    let text = text.trim();
    let is_in = |words: &str| {
        let lower_case = || text.chars().flat_map(char::to_lowercase);
        words.split(' ').any(|word| word.chars().eq(lower_case()))
    };
    match text {
        "true" | "TRUE" | "True" | "t" | "1" => Some(true),
        "false" | "FALSE" | "False" | "f" | "0" => Some(false),
        _ if is_in(NO) => Some(false),
        _ if is_in(YES) => Some(true),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::parse_yes_no;

    #[test]
    fn only_clear_words_are_yes_or_no() {
        assert_eq!(
            ["true", " Yes ", "t", "1", "WAHR", "SÍ"].map(parse_yes_no),
            [Some(true); 6]
        );
        assert_eq!(["FALSE", "no", "f", "0", "Off"].map(parse_yes_no), [Some(false); 5]);
        assert_eq!(["", "2", "x", "yes no", "admin"].map(parse_yes_no), [None; 5]);
    }
}
