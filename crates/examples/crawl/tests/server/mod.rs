//! A site on loopback that counts its requests.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

pub(crate) struct TestSite {
    pub(crate) url: String,
    requests: Arc<Mutex<BTreeMap<String, usize>>>,
}

impl TestSite {
    /// `answer` gets a path and the number of requests for it so far. It returns the response without the leading `HTTP/1.0 `.
    pub(crate) fn new(answer: impl Fn(&str, usize) -> String + Clone + Send + 'static) -> Self {
        Self::with_headers(move |path, count, _| answer(path, count).into_bytes())
    }

    /// Like `new`, but `answer` also gets the lines of the request's head.
    pub(crate) fn with_headers(answer: impl Fn(&str, usize, &[String]) -> Vec<u8> + Clone + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let site =
            Self { url: format!("http://{}", listener.local_addr().expect("an address")), requests: Arc::default() };
        let requests = site.requests.clone();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let requests = requests.clone();
                let answer = answer.clone();
                thread::spawn(move || {
                    let head: Vec<_> = BufReader::new(&stream)
                        .lines()
                        .map_while(Result::ok)
                        .take_while(|line| !line.is_empty())
                        .collect();
                    let path = head.first()?.split(' ').nth(1)?;
                    let count =
                        *requests.lock().ok()?.entry(path.to_owned()).and_modify(|count| *count += 1).or_insert(1);
                    stream.write_all(&[b"HTTP/1.0 ", &answer(path, count, &head)[..]].concat()).ok()
                });
            }
        });
        site
    }

    /// A site with the pages `/0`, `/1` and so on. Each links to ten others, and responds after the delay `slow`.
    pub(crate) fn tree(pages: usize, slow: Duration) -> Self {
        Self::new(move |path, _| tree_page(path, pages, slow))
    }

    /// Returns the number of requests for each path.
    pub(crate) fn requests(&self) -> BTreeMap<String, usize> {
        self.requests.lock().expect("no panic").clone()
    }
}

pub(crate) fn tree_page(path: &str, pages: usize, slow: Duration) -> String {
    let Ok(page) = path[1..].parse::<usize>() else { return "404 No\r\n\r\n".to_owned() };
    thread::park_timeout(slow);
    html((1..=10).map(|next| ((page * 10 + next) % pages).to_string()))
}

pub(crate) fn html(links: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    links.into_iter().fold("200 OK\r\nContent-Type: text/html\r\n\r\n".to_owned(), |page, link| {
        page + "<a href='" + link.as_ref() + "'>"
    })
}
