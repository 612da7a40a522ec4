//! Explains TLS errors to operators.

/// Parts of the errors of rustls, and what they mean. Some drivers keep only the text of an error.
const EXPLANATIONS: [(&[&str], &str); 9] = [
    (
        // The last one means that a trusted CA has the name of the issuer, but another type of key.
        &["UnknownIssuer", "BadSignature", "SignatureAlgorithmForPublicKey"],
        "no trusted CA has signed the server's certificate. Put the certificate of its CA into `ssl.cacertfile`",
    ),
    (
        &["UnsupportedCertVersion"],
        "a certificate has X.509 version 1. Issue one with a `subjectAltName`, or (except for MongoDB) put its CA into \
         `ssl.cacertfile`",
    ),
    (
        &["CaUsedAsEndEntity"],
        "the server shows the certificate of a CA. Issue one with `CA:FALSE`, or (except for MongoDB) put this one into \
         `ssl.cacertfile`",
    ),
    (
        &["not valid for name"],
        "the server's certificate does not have its host name. Issue one with that `subjectAltName`, or (except for \
         MongoDB) set `ssl.server_name_indication` to a name that it has, or `ssl.verify` to `verify_ca`",
    ),
    (
        &["certificate: Expired", "certificate expired"],
        "the server's certificate or that of its CA has expired. Renew it",
    ),
    (
        &["NotValidYet", "not valid yet"],
        "the server's certificate is not valid yet. Check the clocks",
    ),
    (
        &["UnsupportedSignatureAlgorithm"],
        "the server's certificate uses a weak or unknown algorithm. Issue one with SHA-256, and RSA of 2048 bits or ECDSA",
    ),
    (
        &[
            "alert: CertificateRequired",
            "alert: BadCertificate",
            "alert: CertificateExpired",
            "alert: UnknownCA",
        ],
        "the server wants a valid client certificate from its CA. Check `ssl.certfile` and `ssl.keyfile`",
    ),
    (
        &[
            "alert: HandshakeFailure",
            "alert: ProtocolVersion",
            "peer is incompatible",
        ],
        "the server needs a client certificate, or offers neither TLS 1.3 nor TLS 1.2 with ECDHE. Check its TLS settings",
    ),
];

/// Says what is wrong and what to do, if the error is one of TLS. Other errors stay as they are.
pub(crate) fn explain_tls_error(error: String) -> String {
    let mut explanations = EXPLANATIONS.into_iter();
    match explanations.find(|(parts, _)| parts.iter().any(|part| error.contains(part))) {
        Some((_, words)) => format!("{words} ({error})"),
        None => error,
    }
}
