//! `sslmode`, server certificates and client certificates.

use super::{clients::Clients, server::Postgres};

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE";
const UNTRUSTED: &str = "not issued by a trusted root";
const WRONG_HOST: &str = "not valid for the host";

#[track_caller]
fn openssl(server: &Postgres, words: &str) {
    server.run("openssl", &words.split_whitespace().collect::<Vec<_>>());
}

/// Creates `NAME.crt` and `NAME.key`. OpenSSL marks the certificate as a CA.
fn self_sign(server: &Postgres, name: &str, common_name: &str) {
    openssl(server, &format!("req -x509 {NEW_KEY} -subj /CN={common_name} -keyout {name}.key -out {name}.crt"));
}

/// Creates `NAME.key`, and `NAME.crt` with the issuer's certificate appended.
/// Without extensions, OpenSSL before 3.2 creates an X.509 version 1 certificate.
fn issue(server: &Postgres, name: &str, common_name: &str, issuer: &str, extensions: &str) {
    openssl(server, &format!("req -new {NEW_KEY} -subj /CN={common_name} -keyout {name}.key -out {name}.csr"));
    server.write("extensions", extensions);
    let extend = if extensions.is_empty() { "" } else { "-extfile extensions" };
    openssl(server, &format!("x509 -req -in {name}.csr -CA {issuer}.crt -CAkey {issuer}.key {extend} -out {name}.crt"));
    let chain = [name, issuer].map(|owner| server.read(&format!("{owner}.crt"))).concat();
    server.write(&format!("{name}.crt"), &chain);
}

fn serve(server: &Postgres, name: &str) {
    server.write("data/server.crt", &server.read(&format!("{name}.crt")));
    server.write("data/server.key", &server.read(&format!("{name}.key")));
    server.set("ssl = on");
}

/// Replaces the rules for TCP connections.
fn allow(server: &Postgres, rule: &str) {
    server.write("data/pg_hba.conf", &format!("local all all trust\n{rule}\n"));
    server.sql("SELECT pg_reload_conf()");
}

/// Returns a URL that reaches the server on loopback under any host name.
fn url(server: &Postgres, host: &str, query: &str) -> String {
    format!("postgres://odeon:hush@{host}:{}/postgres?hostaddr=127.0.0.1&{query}", server.port())
}

#[test]
#[ignore = "needs Postgres"]
fn sslmode_decides_about_encryption_as_in_psql() {
    let server = Postgres::new();
    let plain = server.url();
    let mode = |mode: &str| format!("{}?sslmode={mode}", server.url());
    self_sign(&server, "db", "db.test");
    self_sign(&server, "other", "other");
    let mut clients = Clients::of(&server);
    for required in ["require", "verify-ca", "verify-full"] {
        clients.are_refused(&plain, &[("PGSSLMODE", required)], "does not support TLS");
    }
    clients.are_refused(&plain, &[("PGREQUIRESSL", "1")], "does not support TLS");
    clients.are_refused(&plain, &[("PGCHANNELBINDING", "require")], "channel binding");
    clients.connect(&mode("prefer"), &[("PGSSLMODE", "require")]);

    serve(&server, "db");
    allow(&server, "hostssl all all all scram-sha-256");
    clients.connect(&mode("allow"), &[]);
    clients.connect(&plain, &[("PGCHANNELBINDING", "require")]);
    clients.are_refused(&mode("disable"), &[], "pg_hba.conf");
    clients.are_refused(&mode("require"), &[("PGSSLROOTCERT", "other.crt")], UNTRUSTED);
    clients.are_refused(&mode("verify-ca"), &[("PGSSLROOTCERT", "missing.crt")], "does not exist");
    server.run("install", &["-D", "other.crt", ".postgresql/root.crt"]);
    clients.are_refused(&mode("require"), &[], UNTRUSTED);
    server.run("install", &["db.crt", ".postgresql/root.crt"]);
    clients.connect(&mode("verify-ca"), &[]);

    server.set("ssl_max_protocol_version = 'TLSv1.2'");
    clients.connect(&mode("require"), &[]);
    clients.are_refused(&mode("require"), &[("PGSSLMINPROTOCOLVERSION", "TLSv1.3")], "TLS handshake");

    allow(&server, "hostnossl all all all scram-sha-256");
    clients.connect(&plain, &[]);
    clients.are_refused(&mode("require"), &[], "pg_hba.conf");
}

#[test]
#[ignore = "needs Postgres"]
fn a_root_certificate_in_the_url_requires_tls_unless_sslmode_is_set() {
    let server = Postgres::new();
    self_sign(&server, "db", "db.test");
    self_sign(&server, "other", "other");
    let roots = |file: &str| format!("{}?sslrootcert={file}", server.url());
    let mut clients = Clients::of(&server);
    clients.only_psql_connects(&roots("db.crt"), "does not support TLS");
    clients.connect(&roots("db.crt&sslmode=prefer"), &[]);
    clients.connect(&server.url(), &[("PGSSLROOTCERT", "db.crt")]);

    serve(&server, "db");
    clients.connect(&roots("db.crt"), &[]);
    clients.only_psql_connects(&roots("other.crt"), UNTRUSTED);
    clients.only_psql_connects(&roots("missing.crt"), "does not exist");
    clients.only_psql_connects(&roots("missing.crt&sslmode=require"), "does not exist");
    clients.are_refused(&roots("db.crt"), &[("PGSSLMODE", "verify-full")], WRONG_HOST);
}

#[test]
#[ignore = "needs Postgres"]
fn server_certificates_are_verified_as_in_psql() {
    let server = Postgres::new();
    self_sign(&server, "root", "root");
    self_sign(&server, "namesake", "root");
    let full = |host: &str| url(&server, host, "sslmode=verify-full&sslrootcert=root.crt");
    let mut clients = Clients::of(&server);

    self_sign(&server, "db", "db.test");
    serve(&server, "db");
    clients.connect(&url(&server, "db.test", "sslmode=verify-full&sslrootcert=db.crt"), &[]);
    clients.are_refused(&full("db.test"), &[], UNTRUSTED);

    issue(&server, "db", "db.test", "root", "subjectAltName=DNS:*.db.test,IP:127.0.0.1");
    serve(&server, "db");
    clients.connect(&full("One.db.test"), &[]);
    clients.connect(&format!("{}?sslmode=verify-full&sslrootcert=.%2Froot.crt", server.url()), &[]);
    clients.are_refused(&full("db.test"), &[], WRONG_HOST);
    clients.are_refused(&full("two.one.db.test"), &[], WRONG_HOST);

    // These have the name only in CN. The first is of version 1.
    issue(&server, "middle", "middle", "root", AUTHORITY);
    for (extensions, version) in [("", "TLSv1.2"), ("", "TLSv1.3"), (AUTHORITY, ""), ("basicConstraints=CA:FALSE", "")]
    {
        issue(&server, "db", "db.test", "middle", extensions);
        serve(&server, "db");
        let version = [("PGSSLMAXPROTOCOLVERSION", version)];
        clients.connect(&format!("{}?sslmode=require", server.url()), &version);
        clients.connect(&format!("{}?sslmode=verify-ca&sslrootcert=root.crt", server.url()), &version);
        clients.connect(&full("db.test"), &version);
        clients.are_refused(&full("127.0.0.1"), &version, WRONG_HOST);
        clients.are_refused(
            &url(&server, "db.test", "sslmode=verify-ca&sslrootcert=namesake.crt"),
            &version,
            UNTRUSTED,
        );
    }
}

#[test]
#[ignore = "needs Postgres"]
fn restricted_expired_and_revoked_certificates_are_refused() {
    let server = Postgres::new();
    self_sign(&server, "root", "root");
    let full = url(&server, "db.test", "sslmode=verify-full&sslrootcert=root.crt");
    let mut clients = Clients::of(&server);

    let restricted = ["keyUsage=digitalSignature", "extendedKeyUsage=clientAuth", "1.2.3.4=critical,ASN1:NULL"];
    let restricted = restricted.map(|extension| format!("{AUTHORITY}\n{extension}"));
    for issuer in restricted.iter().map(String::as_str).chain(["", "basicConstraints=CA:FALSE"]) {
        issue(&server, "middle", "middle", "root", issuer);
        issue(&server, "db", "db.test", "middle", "");
        serve(&server, "db");
        clients.are_refused(&full, &[], UNTRUSTED);
    }
    issue(&server, "upper", "upper", "root", &format!("{AUTHORITY},pathlen:0"));
    issue(&server, "middle", "middle", "upper", AUTHORITY);
    issue(&server, "db", "db.test", "middle", "");
    serve(&server, "db");
    clients.are_refused(&full, &[], UNTRUSTED);

    issue(&server, "middle", "middle", "root", &format!("{AUTHORITY}\nnameConstraints=permitted;DNS:other.test"));
    for (extensions, reason) in [("", UNTRUSTED), ("basicConstraints=CA:FALSE", WRONG_HOST)] {
        issue(&server, "db", "db.test", "middle", extensions);
        serve(&server, "db");
        clients.are_refused(&full, &[], reason);
    }

    openssl(&server, "x509 -req -in db.csr -CA root.crt -CAkey root.key -days -1 -out db.crt");
    serve(&server, "db");
    clients.are_refused(&full, &[], "only valid from");

    issue(&server, "db", "db.test", "root", "subjectAltName=DNS:db.test");
    serve(&server, "db");
    server.write("index", "");
    server.write("ca.conf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n");
    let ca = |words: &str| openssl(&server, &format!("ca -config ca.conf -cert root.crt -keyfile root.key {words}"));
    ca("-gencrl -out root.crl");
    clients.connect(&full, &[("PGSSLCRL", "root.crl")]);
    ca("-revoke db.crt");
    ca("-gencrl -out root.crl");
    clients.are_refused(&full, &[("PGSSLCRL", "root.crl")], "revoked");
    server.run("install", &["-D", "root.crl", "lists/root.crl"]);
    openssl(&server, "rehash lists");
    clients.are_refused(&full, &[("PGSSLCRLDIR", "lists")], "revoked");
}

#[test]
#[ignore = "needs Postgres"]
fn a_client_certificate_replaces_the_password() {
    let server = Postgres::new();
    self_sign(&server, "root", "root");
    issue(&server, "client", "odeon", "root", "");
    server.sql("ALTER SYSTEM SET ssl_ca_file = '../root.crt'");
    serve(&server, "root");
    allow(&server, "hostssl all all all cert");
    let url = format!("{}?sslmode=require", server.url().replace(":hush", ""));
    let mut clients = Clients::of(&server);

    clients.are_refused(&url, &[], "client certificate");
    clients.connect(&format!("{url}&sslcert=client.crt&sslkey=client.key"), &[]);
    clients.are_refused(&url, &[("PGSSLCERT", "client.crt"), ("PGSSLKEY", "root.key")], "does not match");
    openssl(&server, "pkey -in client.key -outform DER -out client.der");
    clients.connect(&url, &[("PGSSLCERT", "client.crt"), ("PGSSLKEY", "client.der")]);
    server.run("install", &["-D", "client.crt", ".postgresql/postgresql.crt"]);
    server.run("install", &["-m", "644", "client.key", ".postgresql/postgresql.key"]);
    clients.are_refused(&url, &[], "0600");
    server.run("chmod", &["600", ".postgresql/postgresql.key"]);
    clients.connect(&url, &[("PGSSLMAXPROTOCOLVERSION", "TLSv1.2")]);
}
