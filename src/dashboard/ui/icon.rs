//! Icons: 16 × 16, one path each.

use maud::{Markup, html};

/// A name without a drawing, such as that of a new backend, gets a database.
pub(crate) fn icon(name: &str) -> Markup {
    let path = match name {
        "logo" => "M2 14V7a6 6 0 0 1 12 0v7M6 2v12M10 2v12M2.5 7h11M2.5 11h11",
        "overview" => "M1.5 8h2.5l2-5 4 10 2-5h2.5",
        "shield" => "M8 1.5l5.5 2V8c0 3-2.5 5.2-5.5 6.5C5 13.2 2.5 11 2.5 8V3.5zM5.5 8l2 1.8 3-3.5",
        "user" => "M5.2 4.8a2.8 2.8 0 1 0 5.6 0 2.8 2.8 0 1 0-5.6 0M2.5 14c.5-5 10.5-5 11 0",
        "login" => "M9 2.5h4.5v11H9M2 8h8M7.5 5.5 10 8l-2.5 2.5",
        "denied" => "M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0M3.8 3.8l8.4 8.4",
        "plug" => "M6 1.5v3m4-3v3M4 4.5h8V7a4 4 0 0 1-8 0zM8 11v3.5",
        "export" => "M8 2v8M5 7l3 3 3-3M2.5 10v3.5h11V10",
        "cluster" => {
            "M6.2 3.5a1.8 1.8 0 1 0 3.6 0 1.8 1.8 0 1 0-3.6 0M1.5 12a1.8 1.8 0 1 0 3.6 0 1.8 1.8 0 1 0-3.6 0M10.9 12a1.8 1.8 0 1 0 3.6 0 1.8 1.8 0 1 0-3.6 0M7 5.2 4.2 10.3M9 5.2l2.8 5.1M5.2 12h5.6"
        }
        "changes" => "M2.3 6A6 6 0 1 1 2.3 10M2 2.5V6h3.5M8 5v3l2 1.5",
        "key" => "M2 11a3 3 0 1 0 6 0 3 3 0 1 0-6 0M7.2 8.8 13.5 2.5M11.5 4.5l2 2",
        "settings" => {
            "M3.7 4.5a1.8 1.8 0 1 0 3.6 0 1.8 1.8 0 1 0-3.6 0M8.7 11.5a1.8 1.8 0 1 0 3.6 0 1.8 1.8 0 1 0-3.6 0M2 4.5h1.5m4 0H14M2 11.5h6.5m4 0H14"
        }
        "help" => {
            "M14.5 8a6.5 6.5 0 1 1-13 0 6.5 6.5 0 0 1 13 0M6.2 6.2c.3-2.2 3.6-1.9 3.6 0C9.8 7.6 8 7.5 8 9m0 2.3v.1"
        }
        "search" => "M2.2 7a4.8 4.8 0 1 0 9.6 0 4.8 4.8 0 1 0-9.6 0M10.5 10.5 14 14",
        "add" => "M8 3v10M3 8h10",
        "import" => "M8 10V2M5 5l3-3 3 3M2.5 10v3.5h11V10",
        "copy" => "M5.5 5.5H14V14H5.5zM3 10.5H2V2h8.5v1",
        "eye" => "M1.5 8c3-6 10-6 13 0-3 6-10 6-13 0M6.2 8a1.8 1.8 0 1 0 3.6 0 1.8 1.8 0 1 0-3.6 0",
        "more" => "M3 8h.5m4.3 0h.5m4.2 0h.5",
        "grip" => "M6 4v.1m4 0V4M6 8v.1m4 0V8m-4 4v.1m4 0V12",
        "close" => "M4 4l8 8m0-8-8 8",
        "down" => "M4.5 6.5 8 10l3.5-3.5",
        "next" => "M6.5 4.5 10 8l-3.5 3.5",
        "menu" => "M2.5 4h11m-11 4h11m-11 4h11",
        "postgresql" => {
            "M4 13V9.5C0 7 2.5 2.5 6 2.5h4c3 0 3.5 2.5 3.5 5V12q0 1.5 1.2 1M7 13V9.5h3.5V12q0 2 2 2M7 3c-1.5 2-.5 4 1 4m3-1.5v.1"
        }
        "mysql" => "M4 11c.5-5 4-8 8-8.5-1.5 3-1.5 6 0 8.5M1.5 13q1.6-2 3.2 0t3.3 0 3.2 0 3.3 0",
        "mongodb" => "M8 1.5c5 4 5 8.5 0 11-5-2.5-5-7 0-11M8 6v8.5",
        "redis" => "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
        "ldap" => "M6 2h4v3H6zM2 11h4v3H2zm8 0h4v3h-4zM8 5v3m-4 3V8h8v3",
        "http" => {
            "M14.5 8a6.5 6.5 0 1 1-13 0 6.5 6.5 0 0 1 13 0M1.5 8h13M8 1.5c-3.5 3.5-3.5 9.5 0 13 3.5-3.5 3.5-9.5 0-13"
        }
        "jwt" => "M1.5 4.5h13v7h-13zm4.3 0v7m4.4-7v7",
        "scram" => "M2 5h12l-2.5-2.5M14 11H2l2.5 2.5",
        "certificate" => {
            "M7 11.5H1.5V3h13v4M4 6h5M4 8.5h3M9.5 9.5a2 2 0 1 0 4 0 2 2 0 1 0-4 0m.8 1.7v3.3l1.2-.9 1.2.9v-3.3"
        }
        "list" => "M2 4h1m3 0h8M2 8h1m3 0h8M2 12h1m3 0h8",
        "ban" => "M5.5 2h5L14 5.5v5L10.5 14h-5L2 10.5v-5zM5 8h6",
        "cinfo" => "M1.5 3h13v10h-13zM10 6.5h2m-2 3h2m-8 1q1.7-2 3.4 0M5.7 6.3v.4",
        _ => "M3 4c0-2.7 10-2.7 10 0S3 6.7 3 4v8c0 2.7 10 2.7 10 0V4M3 8c0 2.7 10 2.7 10 0",
    };
    html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(path) {} } }
}

pub(crate) fn backend_icon(mechanism: &str, backend: &str) -> Markup {
    icon(if matches!(mechanism, "password_based" | "rules") {
        backend
    } else {
        mechanism
    })
}
