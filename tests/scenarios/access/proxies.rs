//! HTTPS, nginx and Prometheus, with the configurations in `deploy/`.

use super::Guarded;
use crate::harness::{Following, Ran, executable, free_address, wait_for};
use std::{fs, path::Path, process::Command};

const NAME: &str = "odeon.example.com";

/// Writes a new `cert.pem` and `key.pem` for [`NAME`], and returns their paths.
fn certificate(folder: &Path) -> [String; 2] {
    let args = "req -x509 -newkey rsa:2048 -nodes -days 1 -keyout key.pem -out cert.pem -subj /CN=test -addext";
    let mut openssl = Command::new("openssl");
    openssl.args(args.split(' ')).arg(format!("subjectAltName=DNS:{NAME}")).current_dir(folder);
    assert!(openssl.output().expect("openssl starts").status.success());
    ["cert.pem", "key.pem"].map(|file| folder.join(file).display().to_string())
}

/// Requests a path from [`NAME`], which is at `address`.
fn curl(address: &str, cert: &str, path: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-sSfN", "--noproxy", "*", "--max-time", "60", "--cacert", cert, "--oauth2-bearer", "full"]);
    curl.args(["--connect-to", &format!("::{address}"), &format!("https://{NAME}{path}")]);
    curl
}

fn body(curl: &mut Command) -> Option<String> {
    Some(Ran::new(curl.output().expect("curl starts"))).filter(|ran| ran.code == 0).map(|ran| ran.out)
}

#[test]
#[ignore = "needs openssl and curl"]
fn https_follows_a_renewed_certificate_and_survives_a_broken_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let [cert, key] = certificate(folder.path());
    let agent = Guarded::start(&["--http-cert", &cert, "--http-key", &key]);
    let hosts = || body(&mut curl(&agent.address, &cert, "/v1/hosts"));
    fs::write(&key, "broken").expect("it can be written");
    wait_for("the error", || agent.convention.agents[0].log().contains("no unencrypted private key").then_some(()));
    assert!(hosts().is_some_and(|hosts| hosts.contains("h1")));
    certificate(folder.path());
    wait_for("the new certificate", hosts);
    let (status, text) = crate::harness::http(&agent.address, "GET /healthz", "");
    assert!(status == 400 && text.contains("only HTTPS"), "{text}");
}

#[test]
#[ignore = "needs nginx, openssl and curl"]
fn the_dashboard_and_a_topic_work_behind_nginx() {
    let agent = Guarded::start(&[]);
    let front = free_address("127.0.0.1");
    let folder = agent.files.path();
    let [cert, _] = certificate(agent.files.path());
    let server = include_str!("../../../deploy/nginx.conf").replace("/etc/odeon/", "");
    let server = server.replace("listen 443", &format!("listen {front}")).replace("10.0.0.1:7480", &agent.address);
    let config = format!("daemon off; master_process off; pid pid; events {{}} http {{ access_log off;\n{server} }}");
    fs::write(folder.join("nginx.conf"), config).expect("it can be written");
    let _nginx =
        Following::start(Command::new("/usr/sbin/nginx").args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(folder));
    assert!(wait_for("nginx", || body(curl(&front, &cert, "/").arg("-L"))).contains("app.js"));
    assert!(["/ui/app.js", "/v1/status"].iter().all(|path| body(&mut curl(&front, &cert, path)).is_some()));
    let events = folder.join("events");
    let _topic =
        Following::start(curl(&front, &cert, &format!("/v1/topics/{}", probe::live::TOPIC)).arg("-o").arg(&events));
    let has_arrived = |text| fs::read_to_string(&events).ok().filter(|events| events.contains(text));
    wait_for("the subscription", || has_arrived("subscribed"));
    let h1 = &agent.convention.agents[0];
    h1.json(&["run", &executable("probe").display().to_string(), "--", "live"]);
    h1.ask("probe.speaker/a", "Speak", r#"{"count": 1, "per_second": 100, "bytes": 1}"#);
    wait_for("the message", || has_arrived("data:"));
}

#[test]
#[ignore = "needs prometheus, openssl and curl"]
fn prometheus_scrapes_with_the_read_only_token() {
    let secrets = tempfile::tempdir().expect("a folder");
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=odeon \
                   -addext subjectAltName=DNS:odeon";
    body(Command::new("openssl").args(request.split(' ')).current_dir(&secrets)).expect("a certificate");
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| secrets.path().join(name).display().to_string());
    let agent = Guarded::start(&["--http-cert", &cert, "--http-key", &key]);
    let address = free_address("127.0.0.1");
    let (config, _) = include_str!("../../../deploy/prometheus.yaml").split_once("targets:").expect("it has targets");
    let config =
        format!("{}targets: ['{}']\n", config.replace("read-token", "read").replace("cert.pem", &cert), agent.address);
    fs::write(agent.files.path().join("prometheus.yml"), config.replace("15s", "1s")).expect("it can be written");
    let args = [
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        "--log.level=warn",
        "--web.listen-address",
        &address,
    ];
    let _prometheus = Following::start(Command::new("prometheus").args(args).current_dir(&agent.files));
    let query = format!("http://{address}/api/v1/query?query=odeon_ready==1");
    wait_for("a sample", || {
        body(Command::new("curl").args(["-sf", "--noproxy", "*", &query])).filter(|found| found.contains("odeon_ready"))
    });
}
