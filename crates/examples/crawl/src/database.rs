//! The results in `crawl.sqlite`, and their export as CSV.

use crate::{
    CrawlPlan,
    frontier::{Change, Frontier},
    links::site_of,
    page::Page,
    robots::DISALLOWED,
};
use rusqlite::{Connection, params};
use std::{
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
};

pub(crate) type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The tables have no indexes and small pages, so that a commit writes little more than its rows. A power loss can undo the last commits,
/// whose pages are then fetched again.
const TABLES: &str = "
    PRAGMA page_size = 1024;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS pages (url TEXT, status INTEGER, bytes INTEGER, links INTEGER);
    CREATE TABLE IF NOT EXISTS links (url TEXT, target TEXT, target_site TEXT);
    CREATE TABLE IF NOT EXISTS errors (url TEXT, error TEXT);
    CREATE TABLE IF NOT EXISTS retries (url TEXT);";

#[odeon::data]
pub(crate) struct Summary {
    /// The numbers of rows in the three files, as a sentence.
    pub(crate) written: String,
    pub(crate) successes: u64,
    pub(crate) temporary_errors: u64,
    /// The errors of the start URLs.
    pub(crate) failed_starts: Vec<String>,
}

pub(crate) struct Database {
    folder: PathBuf,
    connection: Connection,
    _lock: File,
}

impl Database {
    pub(crate) fn open(folder: &Path) -> Outcome<Self> {
        fs::create_dir_all(folder)?;
        let lock = File::create(folder.join("crawl.lock"))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Err("another crawl is writing to this folder".into()),
            locked => locked?,
        }
        let connection = Connection::open(folder.join("crawl.sqlite"))?;
        connection.execute_batch(TABLES)?;
        Ok(Self { folder: folder.to_owned(), connection, _lock: lock })
    }

    /// Removes the temporary errors, the errors of start URLs and the refusals of robots.txt, so that those URLs are tried again.
    pub(crate) fn forget_temporary_errors(&mut self, plan: &CrawlPlan) -> Outcome<()> {
        let all = self.connection.transaction()?;
        for url in &plan.urls {
            // The user may have corrected the login since then.
            all.execute("INSERT INTO retries SELECT url FROM errors WHERE url = ?", [url])?;
        }
        all.execute("DELETE FROM errors WHERE error = ?", [DISALLOWED])?;
        for table in ["pages", "links", "errors", "retries"] {
            all.execute(&format!("DELETE FROM {table} WHERE url IN (SELECT url FROM retries)"), [])?;
        }
        Ok(all.commit()?)
    }

    pub(crate) fn frontier(&self, plan: &CrawlPlan) -> Outcome<Frontier> {
        let mut frontier = Frontier::new(plan);
        let mut visited = self.connection.prepare("SELECT url FROM pages UNION ALL SELECT url FROM errors")?;
        visited.query_map([], |row| row.get(0))?.try_for_each(|url| url.map(|url| frontier.skip(url)))?;
        plan.urls.iter().for_each(|url| frontier.add(url, false, 0));
        let links = "SELECT target, url IN (SELECT url FROM pages WHERE links = 1) FROM links";
        for link in self.connection.prepare(links)?.query_map([], |row| Ok((row.get::<_, String>(0)?, row.get(1)?)))? {
            let (target, is_only_link) = link?;
            frontier.add(&target, is_only_link, 0);
        }
        Ok(frontier)
    }

    /// Returns whether the folder was deleted or renamed. `SQLite` would continue to write to its open files.
    pub(crate) fn is_gone(&self) -> bool {
        !self.folder.join("crawl.sqlite").exists()
    }

    pub(crate) fn apply(&mut self, changes: impl Iterator<Item = Change>) -> Outcome<()> {
        if self.is_gone() {
            return Err("the folder was deleted or renamed during the crawl".into());
        }
        let all = self.connection.transaction()?;
        for change in changes {
            match change {
                Change::Store(page) => insert(&all, &page)?,
                Change::Forget(url) => {
                    for table in ["pages", "links", "errors"] {
                        all.execute(&format!("DELETE FROM {table} WHERE url = ?"), [&url])?;
                    }
                }
            }
        }
        Ok(all.commit()?)
    }

    pub(crate) fn export(&self, plan: &CrawlPlan) -> Outcome<Summary> {
        let pages = self.write("pages", &["url", "status", "bytes", "links"])?;
        let links = self.write("links", &["url", "target"])?;
        let errors = self.write("errors", &["url", "error"])?;
        let count = |rows| self.connection.query_row(&format!("SELECT count(*) FROM {rows}"), [], |row| row.get(0));
        let mut error_of = self.connection.prepare("SELECT url || ': ' || error FROM errors WHERE url = ?")?;
        let mut failed_starts = Vec::new();
        for url in &plan.urls {
            failed_starts.extend(error_of.query_map([url], |row| row.get(0))?.next().transpose()?);
        }
        Ok(Summary {
            written: format!("wrote the results to {} (pages: {pages}, links: {links}, errors: {errors})", plan.out),
            successes: count("pages WHERE status < 300")?,
            temporary_errors: count("retries")?,
            failed_starts,
        })
    }

    /// Exports a table to a temporary file and renames it, so that readers never see a partial file.
    fn write(&self, table: &str, columns: &[&str]) -> Outcome<u64> {
        let part = self.folder.join(table).with_extension("part");
        let mut file = csv::Writer::from_path(&part)?;
        let mut count = 0;
        file.write_record(columns)?;
        let texts: Vec<_> = columns.iter().map(|column| format!("CAST({column} AS TEXT)")).collect();
        let mut query = self.connection.prepare(&format!("SELECT {} FROM {table} ORDER BY url", texts.join(", ")))?;
        for row in
            query.query_map([], |row| (0..columns.len()).map(|at| row.get(at)).collect::<Result<Vec<String>, _>>())?
        {
            file.write_record(row?)?;
            count += 1;
        }
        file.flush()?;
        fs::rename(&part, part.with_extension("csv"))?;
        Ok(count)
    }
}

fn insert(all: &Connection, page: &Page) -> rusqlite::Result<()> {
    let Page { visit, status, bytes, links, error, .. } = page;
    if status.is_some() {
        let row = params![visit.url, status, bytes, links.len()];
        all.prepare_cached("INSERT INTO pages VALUES (?, ?, ?, ?)")?.execute(row)?;
    }
    if error.is_some() {
        all.execute("INSERT INTO errors VALUES (?, ?)", params![visit.url, error])?;
    }
    if page.trouble.is_some() {
        all.execute("INSERT INTO retries VALUES (?)", [&visit.url])?;
    }
    for link in links {
        all.prepare_cached("INSERT INTO links VALUES (?, ?, ?)")?.execute([&visit.url, link, site_of(link)])?;
    }
    Ok(())
}
