//! Tests of the certificate authenticator, with certificates and lists that the program `openssl` makes.

mod lists;
mod names;
mod paths;
mod pki;
