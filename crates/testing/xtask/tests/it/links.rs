//! Links in the manual lead somewhere, each page can be found, and the pages that programs and
//! example files name exist.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().unwrap()
}

/// Runs git in the root, and returns the lines that it prints. There must be some.
fn git(arguments: &[&str]) -> Vec<String> {
    let output = Command::new("git").current_dir(root()).args(arguments).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !text.is_empty(), "git {arguments:?} has found nothing");
    text.lines().map(str::to_owned).collect()
}

/// Without blocks of code.
fn prose(page: &Path) -> String {
    fs::read_to_string(page).unwrap().split("```").step_by(2).collect()
}

/// The anchors of the headings, as GitHub makes them.
fn anchors(page: &Path) -> Vec<String> {
    let anchor = |line: &str| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    prose(page).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Whether a page exists and has the anchor. An empty anchor stands for the whole page.
fn exists(page: &Path, anchor: &str) -> bool {
    page.exists() && (anchor.is_empty() || anchors(page).iter().any(|it| it == anchor))
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut dead, mut count) = (Vec::new(), 0);
    for page in git(&["ls-files", "*.md"]).iter().map(|page| root().join(page)) {
        let text = prose(&page);
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !exists(&target, anchor) {
                dead.push(format!("{}: {link}", page.display()));
            }
            count += 1;
        }
    }
    assert!(count > 300 && dead.is_empty(), "of {count}: {dead:#?}");
}

#[test]
fn every_page_is_in_the_index_of_its_folder_or_in_that_folders_section_of_the_manual() {
    let manual = prose(&root().join("docs/README.md"));
    let sections: Vec<_> = manual.split("\n## ").skip(1).collect();
    for page in git(&["ls-files", "docs/*.md", ":!docs/README.md"]) {
        let path = page.strip_prefix("docs/").unwrap();
        let (folder, _) = path.split_once('/').unwrap_or_else(|| panic!("{page} is in no folder"));
        let row = format!("]({folder}/");
        let has_row = |section: &&&str| {
            section
                .lines()
                .any(|line| line.split('|').nth(1).is_some_and(|cell| cell.contains(&row)))
        };
        let own: Vec<_> = sections.iter().filter(has_row).collect();
        assert_eq!(own.len(), 1, "docs/README.md must have one section for the folder {folder}");

        let index = root().join(&page).with_file_name("README.md");
        let name = path.rsplit('/').next().unwrap();
        let in_own_index = index.exists() && prose(&index).contains(&format!("]({name})"));
        assert!(in_own_index || own[0].contains(&format!("]({path})")), "no index has {page}");
    }
}

/// Finds the paths of the manual in a text, such as `docs/README.md`, each with its anchor.
fn manual_paths(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let words = text.split(|char: char| !char.is_alphanumeric() && !"/-_.#".contains(char));
    let paths = words.filter_map(|word| Some(word[word.find("docs/")?..].trim_end_matches('.')));
    let paths = paths.map(|path| path.split_once('#').unwrap_or((path, "")));
    paths.filter(|(page, _)| Path::new(page).extension().is_some_and(|ending| ending == "md"))
}

/// Reads all files instead of running commands, so it also covers messages that are hard to cause.
#[test]
fn every_page_that_a_program_an_alert_or_an_example_names_exists() {
    let (mut dead, mut count) = (Vec::new(), 0);
    // The changelog says where pages have moved from.
    for found in git(&["grep", "-I", "--null", "docs/", "--", ".", ":!CHANGELOG.md"]) {
        let (file, line) = found.split_once('\0').unwrap();
        for (page, anchor) in manual_paths(line) {
            if !exists(&root().join(page), anchor) {
                dead.push(format!("{file}: {page}#{anchor}"));
            }
            count += 1;
        }
    }
    assert!(count > 300 && dead.is_empty(), "of {count}: {dead:#?}");
}
