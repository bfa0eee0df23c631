//! Inspects a rendered document with `pdftotext`, `pdfinfo`, `pdftohtml` and `pdftoppm`.

use elpis_pdf::{Block, Document, render};
use std::process::Command;
use tempfile::NamedTempFile;

/// Pixels per point.
const RASTER_SCALE: usize = 2;

pub(crate) struct Rendered {
    file: NamedTempFile,
    pub pages: usize,
}

/// A word and its bounding box, in points.
#[derive(Debug)]
pub(crate) struct Word {
    pub text: String,
    pub left: f32,
    pub top: f32,
    pub right: f32,
    pub bottom: f32,
}

#[cfg(test)]
impl Rendered {
    pub(crate) fn new(document: &Document) -> Self {
        let pdf = render(document).unwrap();
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, pdf.bytes).unwrap();
        Self { file, pages: pdf.pages }
    }

    pub(crate) fn from_blocks(blocks: Vec<Block>) -> Self {
        Self::new(&Document { blocks, ..Document::default() })
    }

    /// Runs a tool, and fails if it reports any defect in the file.
    fn run(&self, tool: &str, options: &[&str], output: &[&str]) -> Vec<u8> {
        let result = Command::new(tool).args(options).arg(self.file.path()).args(output).output();
        let result = result.unwrap_or_else(|error| panic!("cannot run {tool}; run make setup: {error}"));
        assert!(
            result.status.success() && result.stderr.is_empty(),
            "{}",
            String::from_utf8_lossy(&result.stderr)
        );
        result.stdout
    }

    pub(crate) fn info(&self) -> String {
        String::from_utf8(self.run("pdfinfo", &["-isodates"], &[])).unwrap()
    }

    /// Returns the outline as XML, with one element per line.
    pub(crate) fn outline(&self) -> String {
        let xml = String::from_utf8(self.run("pdftohtml", &["-xml", "-i", "-stdout"], &[])).unwrap();
        xml[xml.find("<outline>").unwrap()..].to_owned()
    }

    /// Returns the text of each page, with single spaces between words and without blank lines.
    pub(crate) fn page_texts(&self) -> Vec<String> {
        let text = String::from_utf8(self.run("pdftotext", &["-layout"], &["-"])).unwrap();
        // Poppler encloses right-to-left text in embedding marks.
        let text = text.replace(['\u{202a}', '\u{202b}', '\u{202c}'], "");
        let page = |page: &str| {
            let lines = page.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
            lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
        };
        text.split_terminator('\u{c}').map(page).collect()
    }

    pub(crate) fn text(&self) -> String {
        self.page_texts().join("\n")
    }

    /// Returns the words of each page. Their letters are in visual order.
    pub(crate) fn words(&self) -> Vec<Vec<Word>> {
        let xml = String::from_utf8(self.run("pdftotext", &["-bbox"], &["-"])).unwrap();
        let word = |element: &str| {
            let parts: Vec<&str> = element.split('"').collect();
            let [left, top, right, bottom] = [1, 3, 5, 7].map(|index| parts[index].parse().unwrap());
            let text = parts[8][1..].split('<').next().unwrap().to_owned();
            Word { text, left, top, right, bottom }
        };
        xml.split("<page ").skip(1).map(|page| page.split("<word ").skip(1).map(word).collect()).collect()
    }

    /// Checks that all text is within the margins, and that no words overlap.
    pub(crate) fn assert_legible(&self) {
        for page in self.words() {
            for (index, a) in page.iter().enumerate() {
                assert!(a.left > 45.0 && a.right < 550.5 && a.top > 44.0 && a.bottom < 822.0, "{a:?}");
                for b in &page[..index] {
                    let width = a.right.min(b.right) - a.left.max(b.left);
                    let height = a.bottom.min(b.bottom) - a.top.max(b.top);
                    assert!(width < 0.5 || height < 0.5, "{a:?} overlaps {b:?}");
                }
            }
        }
    }

    /// Returns the positions, in points, of the pixels on the first page that are close to a colour.
    pub(crate) fn pixels(&self, colour: [u8; 3]) -> Vec<(f32, f32)> {
        let image = self.run("pdftoppm", &["-r", &(72 * RASTER_SCALE).to_string(), "-l", "1"], &[]);
        let parts: Vec<&[u8]> = image.splitn(5, u8::is_ascii_whitespace).collect();
        let width: usize = std::str::from_utf8(parts[1]).unwrap().parse().unwrap();
        let is_close = |pixel: &[u8]| (0..3).all(|channel| pixel[channel].abs_diff(colour[channel]) < 12);
        let points = |pixels: usize| pixels as f32 / RASTER_SCALE as f32;
        let found = parts[4].chunks(3).enumerate().filter(|(_, pixel)| pixel[0] != 255 && is_close(pixel));
        found.map(|(index, _)| (points(index % width), points(index / width))).collect()
    }

    /// Saves the file in `target/artefacts` for inspection, if `ELPIS_PICTURES` is set.
    pub(crate) fn save(&self, name: &str) {
        if std::env::var_os("ELPIS_PICTURES").is_some() {
            std::fs::create_dir_all("../../../target/artefacts").unwrap();
            std::fs::copy(&self.file, format!("../../../target/artefacts/{name}.pdf")).unwrap();
        }
    }
}
