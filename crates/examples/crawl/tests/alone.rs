//! Runs the crawler without an agent against misbehaving sites.

mod server;

use server::{TestSite, html, tree_page};
use std::{
    fs::{read, read_dir, read_to_string},
    io::Write,
    process::{Command, Stdio},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread::park_timeout,
    time::{Duration, Instant},
};
use tempfile::{TempDir, tempdir};

fn crawl(words: &str, out: &TempDir) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_crawl"));
    command.args(words.split(' ')).arg("--out").arg(out.path()).env("RUST_LOG", "error");
    command
}

/// Runs a crawl that must succeed, and returns its pages and errors.
fn crawled(words: &str, out: &TempDir) -> [String; 2] {
    let ran = crawl(words, out).output().expect("it starts");
    assert!(ran.status.success(), "{ran:?}");
    results(out)
}

/// Runs a crawl that must fail, and returns its summary.
fn failed(words: &str, out: &TempDir) -> String {
    let ran = crawl(words, out).output().expect("it starts");
    assert_eq!(ran.status.code(), Some(1), "{ran:?}");
    String::from_utf8_lossy(&ran.stderr).into_owned()
}

fn results(out: &TempDir) -> [String; 2] {
    ["pages.csv", "errors.csv"].map(|file| read_to_string(out.path().join(file)).expect("it is written"))
}

/// Crawls a site into a new folder, and returns the number of pages with the status 200.
fn successes(words: &str) -> usize {
    crawled(words, &tempdir().expect("a folder"))[0].matches(",200,").count()
}

fn wait_for_requests(site: &TestSite, paths: usize) {
    let began = Instant::now();
    while site.requests().len() < paths {
        assert!(began.elapsed().as_secs() < 30, "{:?}", site.requests());
        park_timeout(Duration::from_millis(5));
    }
}

fn compressed(encoding: &str, body: &str) -> Vec<u8> {
    let mut response = format!("200 OK\r\nContent-Encoding: {encoding}\r\n\r\n").into_bytes();
    match encoding {
        "gzip" => flate2::write::GzEncoder::new(&mut response, flate2::Compression::fast()).write_all(body.as_bytes()),
        _ => brotli::CompressorWriter::new(&mut response, 4096, 1, 16).write_all(body.as_bytes()),
    }
    .expect("room in memory");
    response
}

#[test]
fn a_site_that_misbehaves_is_crawled_to_its_end() {
    let other = TestSite::tree(1, Duration::ZERO);
    let away = other.url.clone();
    let site = TestSite::new(move |path, count| match path {
        "/robots.txt" => "200 OK\r\n\r\nUser-agent: *\nDisallow: /private".to_owned(),
        "/" => html(["private", "loop", "r", "away", "busy", "slow", "huge", "cut", "noise", "deep/", "gone", &away]),
        "/loop" => "302 On\r\nLocation: loop\r\n\r\n".to_owned(),
        "/away" => format!("301 On\r\nLocation: {away}\r\n\r\n"),
        "/busy" if count == 1 => "429 Later\r\nRetry-After: 0\r\n\r\n".to_owned(),
        "/slow" => {
            park_timeout(Duration::from_secs(60));
            String::new()
        }
        "/huge" => format!("200 OK\r\nContent-Type: image/png\r\n\r\n{}", "x".repeat(11 << 20)),
        "/cut" => "200 OK\r\nContent-Length: 99\r\n\r\nx".to_owned(),
        "/noise" => "what?".to_owned(),
        "/gone" => "404 No\r\n\r\n".to_owned(),
        _ if path.starts_with("/r") => format!("302 On\r\nLocation: {path}r\r\n\r\n"),
        _ => html(["deep/"]),
    });
    let out = tempdir().unwrap();
    let summary = failed(&format!("{} --timeout 3", site.url), &out);
    assert!(summary.contains("URLs not fetched: 0, temporary errors: 3"), "{summary}");
    let [pages, errors] = results(&out);
    assert!(
        pages.starts_with("url,status,bytes,links\n")
            && pages.contains("/busy,200,16,1\n")
            && pages.contains("/loop,302,0,1\n"),
        "{pages}"
    );
    for row in [
        "/private,robots",
        "r,too many redirects",
        "is outside the crawled sites",
        "/slow,no complete response",
        "/huge,too large",
        "/cut,",
        "/noise,",
        "repeats",
        "/gone,404",
    ] {
        assert!(errors.contains(row), "{row}: {errors}");
    }
    assert_eq!(["/private", "/loop", "/cut"].map(|path| site.requests().remove(path)), [None, Some(1), Some(3)]);
    assert!(other.requests().is_empty());
}

#[test]
fn a_killed_crawl_resumes() {
    let site = TestSite::tree(100, Duration::from_millis(30));
    let out = tempdir().unwrap();
    let words = format!("{}/0 --members 4", site.url);
    let mut first = crawl(&words, &out).spawn().unwrap();
    wait_for_requests(&site, 60);
    first.kill().and_then(|()| first.wait()).unwrap();
    assert_eq!(crawled(&words, &out)[0].lines().count(), 101);
    assert!(site.requests().values().sum::<usize>() <= 101 + 2 * 4, "{:?}", site.requests());
}

#[test]
fn a_higher_page_limit_fetches_the_remaining_links() {
    let site =
        TestSite::new(|path, _| html((0..if path == "/" { 150 } else { 0 }).map(|page| format!("{page:02000}"))));
    let out = tempdir().unwrap();
    assert_eq!(crawled(&format!("{} --max-pages 5", site.url), &out)[0].lines().count(), 1 + 5);
    assert_eq!(crawled(&site.url, &out)[0].lines().count(), 1 + 151);
}

#[test]
fn robots_txt_sets_the_pace_and_a_server_that_fails_on_it_is_left_alone() {
    let site = TestSite::new(|path, count| match (path, count) {
        ("/robots.txt", 1) => "500 Sorry\r\n\r\n".to_owned(),
        ("/robots.txt", _) => "200 OK\r\n\r\nUser-agent: *\nCrawl-delay: 0.5".to_owned(),
        _ => html(["a", "b", "c"]),
    });
    let out = tempdir().unwrap();
    assert!(
        failed(&format!("{} --patience 0", site.url), &out).contains("robots.txt: 500") && site.requests().len() == 1
    );
    let began = Instant::now();
    assert!(crawled(&site.url, &out)[0].lines().count() == 5 && began.elapsed().as_millis() >= 1500);
}

/// Crawls a site that responds with `failure` for five seconds.
fn crawl_through_an_outage(failure: &'static str) {
    let outage = Arc::new(OnceLock::new());
    let site = TestSite::new(move |path, _| {
        let began = if path == "/40" { Some(outage.get_or_init(Instant::now)) } else { outage.get() };
        match began.is_some_and(|began| began.elapsed().as_secs() < 5) {
            true => failure.to_owned(),
            false => tree_page(path, 300, Duration::ZERO),
        }
    });
    assert_eq!(successes(&format!("{}/0", site.url)), 300);
}

#[test]
fn an_outage_without_responses_loses_no_page() {
    crawl_through_an_outage("no response");
}

#[test]
fn an_outage_with_the_status_503_loses_no_page() {
    crawl_through_an_outage("503 Away\r\n\r\n");
}

#[test]
fn a_rate_limit_loses_no_page() {
    let second = Arc::new(Mutex::new((Instant::now(), 0)));
    let site = TestSite::new(move |path, _| {
        let mut second = second.lock().unwrap();
        *second = if second.0.elapsed().as_secs() >= 1 { (Instant::now(), 1) } else { (second.0, second.1 + 1) };
        if second.1 > 20 {
            "429 Later\r\nRetry-After: 1\r\n\r\n".to_owned()
        } else {
            tree_page(path, 80, Duration::ZERO)
        }
    });
    assert_eq!(successes(&format!("{}/0", site.url)), 80);
}

#[test]
fn retry_after_may_be_a_date_on_the_servers_clock() {
    let dates = "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nRetry-After: Sun, 06 Nov 1994 08:49:41 GMT";
    let site = TestSite::new(move |path, count| match (path, count) {
        ("/", 1) => format!("429 Later\r\n{dates}\r\n\r\n"),
        _ => html(["/"]),
    });
    let began = Instant::now();
    assert!(successes(&site.url) == 1 && began.elapsed().as_secs() >= 4);
}

#[test]
fn a_later_run_retries_temporary_errors_and_reads_robots_txt_again() {
    let is_later = Arc::new(AtomicBool::new(false));
    let later = is_later.clone();
    let site = TestSite::new(move |path, _| match (path, later.load(Ordering::SeqCst)) {
        ("/robots.txt", false) => "200 OK\r\n\r\nUser-agent: *\nDisallow: /early".to_owned(),
        ("/robots.txt", true) => "200 OK\r\n\r\nUser-agent: *\nDisallow: /late".to_owned(),
        ("/", _) => html(["a", "b", "early"]),
        ("/a", false) => "500 Sorry\r\n\r\n".to_owned(),
        ("/b", false) => "503 Away\r\n\r\n".to_owned(),
        _ => html(["late"]),
    });
    let out = tempdir().unwrap();
    let summary = failed(&format!("{} --patience 0 --members 1", site.url), &out);
    assert!(summary.contains("/b: 503") && summary.contains("not fetched: 2, temporary errors: 1"), "{summary}");
    is_later.store(true, Ordering::SeqCst);
    let [pages, errors] = crawled(&site.url, &out);
    assert_eq!((pages.lines().count(), pages.matches(",200,").count()), (5, 4), "{pages}");
    assert_eq!(errors, format!("url,error\n{}/late,robots.txt disallows this URL\n", site.url));
    assert_eq!(["/", "/late"].map(|path| site.requests().remove(path)), [Some(1), None]);
}

#[test]
fn logins_cookies_refreshes_and_compression_hide_no_page() {
    let other = TestSite::with_headers(|_, _, head| {
        let has_secrets = head.iter().any(|line| line.starts_with("authorization") || line.starts_with("cookie"));
        if has_secrets { "403 No\r\n\r\n".into() } else { html(["/"]).into() }
    });
    let site = TestSite::with_headers(|path, _, head| {
        let has = |header: &str| head.iter().any(|line| line == header);
        match path {
            _ if !has("authorization: Basic YW5uOnNlY3JldEA=") => "401 Who\r\n\r\n".into(),
            "/robots.txt" => "404 No\r\n\r\n".into(),
            _ if !has("cookie: session=1") => {
                format!("302 On\r\nSet-Cookie: session=1\r\nLocation: {path}\r\n\r\n").into()
            }
            "/" => "200 OK\r\n\r\n<meta http-equiv=refresh content='0; url=/header'>".into(),
            "/header" => "200 OK\r\nRefresh: 0; url=/gzip\r\n\r\n".into(),
            "/gzip" => compressed("gzip", &"<a href=brotli>".repeat(50)),
            "/brotli" => compressed("br", &"<a href=end>".repeat(50)),
            _ => html(["http://bob:secret@elsewhere.test/"]).into(),
        }
    });
    let words = format!("{} {}", site.url.replace("//", "//ann:secret%40@"), other.url);
    let out = tempdir().unwrap();
    let ran = crawl(&words, &out).env("RUST_LOG", "debug").output().unwrap();
    let [pages, errors] = results(&out);
    assert_eq!((pages.lines().count(), pages.matches(",200,").count(), &*errors), (7, 6, "url,error\n"), "{pages}");
    let files = read_dir(out.path()).unwrap().map(|file| read(file.unwrap().path()).unwrap());
    let refusal = crawl("ftp://ann:secret@h", &out).output().unwrap().stderr;
    for output in files.chain([ran.stdout, ran.stderr, refusal]) {
        assert!(!String::from_utf8_lossy(&output).contains("secret"));
    }
}

#[test]
fn robots_txt_may_be_on_another_host_compressed_and_long() {
    let rules = format!("User-agent: *\n{}Disallow: /%7eann\n", format!("#{:99}\n", "").repeat(4900));
    let other = TestSite::with_headers(move |_, _, _| compressed("gzip", &rules));
    let site = TestSite::new(move |path, _| match path {
        "/robots.txt" => format!("301 On\r\nLocation: {}/rules\r\n\r\n", other.url),
        _ => html(["/~ann", "/~bob"]),
    });
    assert_eq!((successes(&site.url), site.requests().remove("/~ann")), (2, None));
}

#[test]
fn a_site_that_has_finished_continues_when_another_one_links_to_it() {
    let early = TestSite::new(|_, _| html(["/"]));
    let hidden = format!("{}/hidden", early.url);
    let late = TestSite::new(move |path, _| if path == "/" { html(["next"]) } else { html([&hidden]) });
    assert_eq!(successes(&format!("{} {} --delay 0.3", early.url, late.url)), 4);
}

#[test]
fn a_crawl_without_any_page_fails() {
    let site = TestSite::new(|path, _| match path {
        "/away" => "301 On\r\nLocation: http://elsewhere.test/\r\n\r\n".to_owned(),
        "/loop" => "302 On\r\nLocation: /loop\r\n\r\n".to_owned(),
        _ => "404 No\r\n\r\n".to_owned(),
    });
    for (path, why) in [("away", "outside the crawled sites"), ("loop", "no page could be fetched"), ("gone", "404")] {
        let summary = failed(&format!("{}/{path}", site.url), &tempdir().unwrap());
        assert!(summary.contains(why), "{summary}");
    }
}

#[test]
fn ctrl_c_writes_the_results_so_far_and_a_second_copy_is_refused() {
    let site = TestSite::tree(10_000, Duration::from_millis(30));
    let out = tempdir().unwrap();
    let words = format!("{}/0 --members 4", site.url);
    let first = crawl(&words, &out).stderr(Stdio::piped()).spawn().unwrap();
    wait_for_requests(&site, 30);
    let second = crawl(&words, &out).output().unwrap();
    assert!(Command::new("sh").args(["-c", &format!("kill -INT {}", first.id())]).status().unwrap().success());
    let ran = first.wait_with_output().unwrap();
    assert!(ran.status.code() == Some(130) && results(&out)[0].lines().count() > 20, "{ran:?}");
    assert!(String::from_utf8_lossy(&second.stderr).contains("another crawl is writing"), "{second:?}");
}

#[test]
fn a_start_url_that_has_failed_is_tried_again() {
    let site = TestSite::new(|path, count| match (path, count) {
        ("/", 1) => "401 Who\r\n\r\n".to_owned(),
        _ => html(["/next"]),
    });
    let out = tempdir().unwrap();
    assert!(failed(&site.url, &out).contains("401"));
    assert_eq!(crawled(&site.url, &out)[0].matches(",200,").count(), 2);
}

#[test]
fn a_crawl_ends_early_when_its_folder_is_deleted() {
    let out = tempdir().unwrap();
    let folder = out.path().to_owned();
    let site = TestSite::new(move |path, _| {
        if path == "/0" {
            std::fs::remove_dir_all(&folder).unwrap();
        }
        tree_page(path, 300, Duration::ZERO)
    });
    let summary = failed(&format!("{}/0", site.url), &out);
    assert!(summary.contains("deleted or renamed") && site.requests().len() == 2, "{summary}");
}
