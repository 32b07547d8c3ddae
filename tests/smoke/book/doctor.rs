//! Checks that the sample in `docs/monitoring.md` matches the output of `odeon doctor`, and that its table explains every line.

use super::page::{Page, words};
use crate::{
    doctor::MACHINE,
    harness::{Convention, executable, wait_for},
};

/// One finding: its mark, the name of the check, and its text.
type Line<'a> = (&'a str, &'a str, &'a str);

fn lines<'a>(printed: &'a str) -> Vec<Line<'a>> {
    let line = |line: &'a str| {
        let (mark, rest) = line.split_at_checked(6)?;
        let (what, text) = rest.split_at_checked(20)?;
        Some((mark.trim_end(), what.trim_end(), text))
    };
    printed.lines().map(|text| line(text).unwrap_or_else(|| panic!("no finding: {text}"))).collect()
}

/// Returns the name of each check, with its mark unless that depends on the machine that runs the tests.
fn marks<'a>(lines: &[Line<'a>]) -> Vec<(Option<&'a str>, &'a str)> {
    lines.iter().map(|(mark, what, _)| ((!MACHINE.contains(what)).then_some(*mark), *what)).collect()
}

#[test]
fn troubleshooting() {
    let mut page = Page::open("docs/monitoring.md");
    // The test `operations` runs these.
    for start in ["odeon status", "odeon hosts", "odeon workers", "curl"] {
        page.take(start);
    }
    let line = page.take("odeon doctor");
    let mut convention = Convention::start(3, &["--worker", executable("probe").to_str().expect("UTF-8")]);
    convention.agents[2].kill();
    let sample = lines(page.block("text"));
    let printed = wait_for("the lost host to be all that is wrong", || {
        let ran = convention.agents[0].odeon(&words(&line).iter().skip(1).map(String::as_str).collect::<Vec<_>>());
        assert!(ran.code == 1 || !ran.out.contains("LOOK"), "{ran:?}");
        (marks(&lines(&ran.out)) == marks(&sample)).then_some(ran.out)
    });
    let printed = lines(&printed);
    for (mark, what, text) in sample {
        let advice = text.split_once("). ").filter(|_| mark == "LOOK").map_or("", |(_, advice)| advice);
        let (.., text) = printed.iter().find(|line| line.1 == what).expect("it has that finding");
        assert!(text.ends_with(advice), "{what}: the page says {advice:?}, and not {text:?}");
    }
    let explained = page.terms();
    assert_eq!(printed.iter().map(|(_, what, _)| *what).collect::<Vec<_>>(), explained);
    page.end();
}
