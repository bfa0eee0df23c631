//! Scripts, fonts and line breaking.

use crate::poppler::Rendered;
use crate::samples::table;
use elpis_pdf::Block;

fn paragraphs(texts: &[&str]) -> Rendered {
    Rendered::from_blocks(texts.iter().map(|&text| Block::Paragraph(text.into())).collect())
}

#[test]
fn text_in_many_scripts_is_searchable() {
    let texts = [
        "Größe, żółć, Tiếng Việt, efficient office traffic",
        "Cafe\u{301} de\u{301}ja\u{300}",
        "Διαθεσιμότητα υπηρεσίας",
        "Доступность сервера",
        "تقرير توفر الخدمة",
        "דוח זמינות חודשי",
        "服务器可用性报告",
        "東京のデータベース",
        "서버 가용성",
        "<b>&amp;</b> (a\\) Tj ET %%EOF **bold** /JS",
    ];
    let blocks = texts.iter().flat_map(|&text| {
        let cell = Block::Table(table("", [text.to_owned()]));
        [Block::Subheading(text.into()), Block::Paragraph(text.into()), cell]
    });
    let pdf = Rendered::from_blocks(blocks.collect());
    pdf.save("pdf-scripts");
    let extracted = pdf.text();
    for text in texts {
        assert_eq!(extracted.matches(text).count(), 3, "{text} in {extracted}");
    }
    assert!(!extracted.contains('\u{fffd}'), "fonts-wqy-microhei is required; run make setup: {extracted}");
}

#[test]
fn right_to_left_text_is_reordered_on_each_line() {
    let long = format!("א {}ת", "בבבבבב ".repeat(30));
    let pdf = paragraphs(&["left א ב 12 ג right", "abc \u{202e}100 def", &long]);
    let mut words = pdf.words().remove(0);
    words.sort_by(|a, b| a.top.total_cmp(&b.top).then(a.left.total_cmp(&b.left)));
    let lines: Vec<Vec<&str>> = words
        .chunk_by(|a, b| a.top == b.top)
        .map(|line| line.iter().map(|word| &*word.text).collect())
        .collect();
    assert_eq!(lines[0], ["left", "ג", "12", "ב", "א", "right"]);
    assert_eq!(lines[1], ["abc", "100", "def"]);
    assert_eq!(lines[2].last(), Some(&"א"));
    assert_eq!(lines[lines.len() - 2][0], "ת");
}

#[test]
fn control_characters_and_missing_glyphs_are_visible() {
    let text = paragraphs(&["one\ttwo\r\nthree\rfour\u{2028}nul\0esc\u{1b} soft\u{ad}ware"]).text();
    assert_eq!(text, "one two\nthree\nfour\nnul\u{fffd}esc\u{fffd} software\nPage 1 of 1");

    let text = paragraphs(&["private \u{10fffd} use"]).text().replace('\n', " ");
    assert!(text.starts_with("private \u{fffd} use Some characters appear as \u{fffd}"), "{text}");
    assert!(text.contains("(U+10FFFD). No supported font package has them"), "{text}");

    let text = paragraphs(&["กขค"]).text().replace('\n', " ");
    if std::path::Path::new("/usr/share/fonts/truetype/noto/NotoSansThai-Regular.ttf").exists() {
        assert_eq!(text, "กขค Page 1 of 1");
    } else {
        assert!(text.contains("install the package fonts-noto-core on every node"), "{text}");
    }
}

#[test]
fn long_text_wraps_without_loss() {
    let host = "database-replica.frankfurt.example.".repeat(8);
    let texts = ["W".repeat(700), "监控。".repeat(100), "word ".repeat(200), "ש".repeat(300), host];
    let pdf = paragraphs(&texts.each_ref().map(String::as_str));
    pdf.assert_legible();
    let text = pdf.text();
    assert_eq!(text.replace([' ', '\n'], ""), texts.concat().replace(' ', "") + "Page1of1");
    for line in text.lines() {
        assert!(!line.starts_with('。'), "{line}");
        assert!(!line.contains("word") || line.split(' ').all(|word| word == "word"), "{line}");
        assert!(!line.contains("example") || line.ends_with(['.', '-']), "{line}");
    }
}
