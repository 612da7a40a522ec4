//! Contrast of the colours in the stylesheet.

/// Colours of the stylesheet: `--name: light-dark(#…, #…)`.
fn tokens() -> Vec<(String, [[f64; 3]; 2])> {
    let values = include_str!("../assets/portcullis.css");
    let pairs = values.lines().filter_map(|line| {
        let (name, value) = line.trim().strip_prefix("--")?.split_once(": light-dark(")?;
        let (light, dark) = value.strip_suffix(");")?.split_once(", ")?;
        Some((name.to_owned(), [rgb(light), rgb(dark)]))
    });
    pairs.collect()
}

fn rgb(hex: &str) -> [f64; 3] {
    let digits = hex.trim_start_matches('#');
    let wide: String = if digits.len() == 3 {
        digits.chars().flat_map(|digit| [digit, digit]).collect()
    } else {
        digits.to_owned()
    };
    [0, 2, 4].map(|at| f64::from(u8::from_str_radix(&wide[at..at + 2], 16).unwrap()) / 255.0)
}

/// Relative luminance as defined by WCAG 2.2.
fn luminance(colour: [f64; 3]) -> f64 {
    let [red, green, blue] = colour.map(|part| {
        if part <= 0.04045 {
            part / 12.92
        } else {
            ((part + 0.055) / 1.055).powf(2.4)
        }
    });
    0.2126 * red + 0.7152 * green + 0.0722 * blue
}

fn contrast(one: [f64; 3], other: [f64; 3]) -> f64 {
    let one = luminance(one) + 0.05;
    let other = luminance(other) + 0.05;
    one.max(other) / one.min(other)
}

#[test]
fn colours_have_enough_contrast() {
    let tokens = tokens();
    let colour = |name: &str| tokens.iter().find(|(other, _)| other == name).unwrap().1;
    let text = [
        ("text", "bg"),
        ("text", "hover"),
        ("muted", "bg"),
        ("muted", "side"),
        ("muted", "hover"),
        ("muted", "raised"),
        ("accent", "bg"),
        ("accent", "accent-wash"),
        ("on-accent", "accent"),
        ("ok", "bg"),
        ("warn", "bg"),
        ("down", "down-wash"),
    ];
    let shapes = ["control", "allowed-edge", "unknown", "denied", "errors"].map(|shape| (shape, "bg"));
    for (theme, name) in ["light", "dark"].iter().enumerate() {
        for (least, pairs) in [(4.5, &text[..]), (3.0, &shapes[..])] {
            for (front, back) in pairs {
                let found = contrast(colour(front)[theme], colour(back)[theme]);
                assert!(
                    found >= least,
                    "{front} on {back}, {name}: {found:.2}, at least {least}"
                );
            }
        }
    }
    assert!((contrast([0.0; 3], [1.0; 3]) - 21.0).abs() < 0.01);
}
