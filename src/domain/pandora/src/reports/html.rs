//! Converts the HTML of text items.

use crate::text::decode;

const LINE_ENDS: [&str; 11] = ["br", "/p", "/div", "/li", "/tr", "/h1", "/h2", "/h3", "/h4", "/h5", "/h6"];

/// Returns the text without its tags, with a line for each paragraph.
pub(super) fn to_text(html: &str) -> String {
    let mut pieces = html.split('<');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_tag = piece.starts_with(|c: char| c.is_ascii_alphabetic() || "/!".contains(c));
        let Some((tag, rest)) = piece.split_once('>').filter(|_| is_tag) else {
            text.extend(["<", piece]);
            continue;
        };
        let name = tag.split_whitespace().next().unwrap_or_default().trim_end_matches('/').to_lowercase();
        match name.as_str() {
            "script" | "style" => {}
            "/td" | "/th" => text.extend([" ", rest]),
            name if LINE_ENDS.contains(&name) => text.extend(["\n", rest]),
            _ => text.push_str(rest),
        }
    }
    let text = decode(&text).replace(|c: char| c.is_control() && c != '\n', " ");
    Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty())).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_text_and_its_lines() {
        assert_eq!(
            to_text("<style>p{}</style><P id=a>R&amp;<b>D</b></P>\r\n1 < 2 > 0<br/>&lt;i&gt; <a"),
            "R&D\n1 < 2 > 0\n<i> <a"
        );
    }
}
