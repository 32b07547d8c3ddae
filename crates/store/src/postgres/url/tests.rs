use super::{super::tls::SslMode, *};

fn parse(text: &str, variables: &[(&str, &str)]) -> Result<PostgresUrl, String> {
    let environment = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    PostgresUrl::parse(text, &environment).map_err(|error| error.to_string())
}

/// Returns `USER PASSWORD SERVERS DATABASE`.
fn summary(text: &str, variables: &[(&str, &str)]) -> String {
    let settings = parse(text, variables).unwrap().settings;
    let servers: Vec<String> = settings.servers.iter().map(Server::to_string).collect();
    let password = String::from_utf8_lossy(settings.login.get_password().unwrap_or(b"-"));
    format!("{} {password} {} {}", settings.login.get_user().unwrap(), servers.join(","), settings.database())
}

#[test]
fn a_url_is_read_as_libpq_does_and_shown_without_its_password() {
    let text = " postgresql://ann:s%40cret@one:6543,two/states?sslmode=verify-full\n";
    let url = parse(text, &[]).unwrap();
    assert_eq!(format!("{url:?}"), "postgres://one:6543/states");
    assert_eq!(summary(text, &[]), "ann s@cret one:6543,two:5432 states");
    assert_eq!(url.settings.tls.mode([127, 0, 0, 1].into()), SslMode::VerifyFull);
    for wrong in ["mysql://db", "postgres://", "postgres://db:port/x", "postgres://db?sslmode=maybe"] {
        assert!(parse(wrong, &[]).is_err(), "{wrong}");
    }
}

#[test]
fn a_server_on_another_machine_needs_verified_tls_unless_sslmode_is_set() {
    let mode = |url, address: &str| parse(url, &[]).unwrap().settings.tls.mode(address.parse().unwrap());
    for loopback in ["127.0.0.1", "127.1.2.3", "::1", "::ffff:127.0.0.1"] {
        assert_eq!(mode("postgres://me@db/app", loopback), SslMode::Prefer);
    }
    for remote in ["10.0.0.1", "2001:db8::1", "::ffff:10.0.0.1"] {
        assert_eq!(mode("postgres://me@localhost/app", remote), SslMode::VerifyFull);
        assert_eq!(mode("postgres://me@db/app?sslmode=disable", remote), SslMode::Disable);
    }
}

#[test]
fn delimiters_inside_values_do_not_split_the_url() {
    for (text, expected) in [
        ("postgres://db/app?user=me@corp&password=secret", "me@corp secret db:5432 app"),
        ("postgres://db?user=me@corp&password=a=b", "me@corp a=b db:5432 me@corp"),
        ("postgres://me:a?b:c@db/app", "me a?b:c db:5432 app"),
        ("postgres://me@corp:a@b%@db/app", "me@corp a@b% db:5432 app"),
        ("postgres://me@[::1]:1,[::2]/a%2Fb", "me - [::1]:1,[::2]:5432 a/b"),
        ("postgres://me@%2Frun%2Fdb:1/app", "me - /run/db:1 app"),
        ("postgres://me@db:1/app?host=one,two&port=2&dbname=other", "me - one:2,two:2 other"),
    ] {
        assert_eq!(summary(text, &[]), expected, "{text}");
    }
}

#[test]
fn errors_do_not_quote_a_misplaced_password() {
    for text in [
        "postgres://me:secret/x@db/app",
        "postgres://me:1/secret@db/app",
        "postgres://me:secret",
        "postgres://db/app?password=a&secret",
        "postgres://db/app?password=a&secret=b",
        "postgres://db/app?sslmode=require?password=secret",
        "postgres://me:secret%00@db/app",
    ] {
        let error = parse(text, &[]).unwrap_err();
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn the_url_overrides_the_service_which_overrides_the_environment() {
    let home = tempfile::tempdir().unwrap();
    let services = "[other]\nuser=other\n\n[app]\n# A comment\nhost=service\nport=2\n[last]\npassword=other\n";
    std::fs::write(home.path().join(".pg_service.conf"), services).unwrap();
    let home = home.path().to_str().unwrap();
    let variables = [
        ("HOME", home),
        ("PGSYSCONFDIR", home),
        ("PGHOST", "env"),
        ("PGPORT", "1"),
        ("PGUSER", "ann"),
        ("PGPASSWORD", "p"),
    ];
    assert_eq!(summary("postgres://", &variables), "ann p env:1 ann");
    assert_eq!(summary("postgres://url/db?service=app", &variables), "ann p url:2 db");
    assert!(parse("postgres://?service=none", &variables).unwrap_err().contains("not defined"));
}

#[test]
fn requirements_that_cannot_be_met_are_refused() {
    for variable in [
        ("PGGSSENCMODE", "require"),
        ("PGREQUIREAUTH", "scram-sha-256"),
        ("PGSSLCERTMODE", "require"),
        ("PGSSLMAXPROTOCOLVERSION", "TLSv1.1"),
        ("PGTARGETSESSIONATTRS", "standby"),
    ] {
        assert!(parse("postgres://ann@db", &[variable]).unwrap_err().contains(variable.0));
    }
}
