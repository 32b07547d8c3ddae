//! Generates the tables of `docs/problems.md` from the doc comments of the kinds of problem.

use super::page::Parts;
use odeon_protocol::api::ProblemKind;

#[test]
fn the_reference_page_is_current() {
    let mut parts = Parts::default();
    for problem in ProblemKind::DOCUMENTED {
        let kind = format!("`{}`", problem.kind.word());
        let mut meaning = problem.meaning.to_owned();
        meaning.extend(problem.links.iter().map(|link| format!(" [Details]({link})")));
        parts.add_row(problem.kind.severity().word(), &["kind", "meaning"], &[&kind, &meaning]);
    }
    parts.assert_current("problems.md");
}
