//! Gets a row, and counts a range.

use super::{Key, KeyRange, PageSource, Row, TableError, TableRoot, Tree, paths::Paths};

/// Returns the row with this key.
///
/// # Errors
/// Fails if a page cannot be read.
pub async fn get(source: &impl PageSource, root: &TableRoot, key: &Key) -> Result<Option<Row>, TableError> {
    match (root.buffer().get(key), &root.tree) {
        (None, Some(tree)) => Ok(Paths::read(source, tree, &[key]).await?.find(key).1.cloned()),
        (buffered, _) => Ok(buffered.cloned().flatten()),
    }
}

/// Counts the rows in a range. The rank of a key is the count of the keys below it.
///
/// It reads the paths to both bounds. It also reads those to the buffered keys, because a change may add a row or replace one.
///
/// # Errors
/// Fails if a page cannot be read.
pub async fn count(source: &impl PageSource, root: &TableRoot, range: &KeyRange) -> Result<u64, TableError> {
    let mut count = root.buffer().range(range.clone()).filter(|(_, row)| row.is_some()).count() as u64;
    let Some(tree) = root.tree.as_ref().filter(|_| !range.is_empty()) else { return Ok(count) };
    count +=
        stored_below(source, tree, range.end.as_ref()).await? - stored_below(source, tree, Some(&range.start)).await?;
    let mut buffered = Vec::from_iter(root.buffer().range(range.clone()).map(|(key, _)| key));
    while !buffered.is_empty() {
        let paths = Paths::read(source, tree, &buffered).await?;
        count -= buffered.drain(..paths.covered).filter(|key| paths.find(key).1.is_some()).count() as u64;
    }
    Ok(count)
}

async fn stored_below(source: &impl PageSource, tree: &Tree, bound: Option<&Key>) -> Result<u64, TableError> {
    Ok(match bound {
        None => tree.top.map_or(0, |top| top.rows),
        Some(key) if *key == Key::default() => 0,
        Some(key) => Paths::read(source, tree, &[key]).await?.find(key).0,
    })
}
