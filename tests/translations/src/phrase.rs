//! Tells text for people from the other string literals of a program.

/// What only SQL, markup, protocols and command lines contain.
const CODE: &[&str] = &[
    "SELECT ",
    "CONCAT(",
    "INSERT ",
    "UPDATE ",
    "DELETE ",
    "WHERE ",
    " AND ",
    " JOIN ",
    "ORDER BY",
    " IN (",
    " AS ",
    "FROM ",
    "SET ",
    "ALTER ",
    "CREATE ",
    "SHOW ",
    " IS NULL",
    " IS NOT ",
    " LIKE ",
    "</",
    "/>",
    "\r",
    "; charset",
    "max-age",
    "; Path=",
    "-src ",
    "\":",
    "(?",
];
const CODE_PREFIXES: &[&str] = &["elpis ", "elpis-", "sudo ", "#", "-", "<", "/"];

/// Returns whether a literal is a phrase, a capitalised word or a date format with names.
pub(crate) fn is_phrase(literal: &str) -> bool {
    if literal.starts_with('%') {
        return literal.len() > 2 && ["%a", "%A", "%b", "%B"].iter().any(|name| literal.contains(name));
    }
    let text: String =
        literal.split('{').map(|part| part.split_once('}').map_or(part, |(_, after)| after)).collect();
    let is_word = |word: &str| {
        let word = word.trim_matches(|c: char| "().,:;?!…".contains(c));
        word.starts_with(char::is_alphabetic)
            && word.chars().skip(1).all(|c| c.is_lowercase() || "-'’".contains(c))
            && word.len() > 1
    };
    let (words, parts) =
        (text.split_whitespace().filter(|word| is_word(word)).count(), text.split_whitespace().count());
    let has_code = CODE.iter().any(|code| text.contains(code))
        || CODE_PREFIXES.iter().any(|code| literal.starts_with(code));
    // A sentence may quote code. A list of columns has no two words without a comma between them.
    let is_sentence = words >= 6 && words * 4 >= parts * 3 && !text.contains(['\r', '\n']);
    let is_column_list = parts > 2 && text.contains('_') && text.matches(',').count() + 2 >= parts;
    words > 0
        && !is_column_list
        && (is_sentence || !has_code)
        && (literal.trim().contains(' ') || literal.starts_with(char::is_uppercase))
}

/// Removes what joins a phrase to others, and the `FIELD: ` of an error, which a form does not show.
pub(crate) fn trim(phrase: &str) -> &str {
    let phrase = phrase.trim_start_matches([' ', '\n', ';', ',', ':', '.', '·']).trim_end();
    let is_field = |name: &str| name.chars().all(|c| c.is_ascii_lowercase() || "_{}".contains(c));
    match phrase.split_once(": ") {
        Some((field, message)) if is_field(field) && message.contains(' ') && is_phrase(message) => message,
        _ => phrase,
    }
}

/// Returns whether a phrase of the store names a database operation for diagnostics, such as `adding an event`.
pub(crate) fn is_operation_name(phrase: &str) -> bool {
    let starts_with_gerund =
        phrase.split_once(' ').is_some_and(|(first, _)| first.ends_with("ing") && first != "nothing");
    starts_with_gerund && phrase.starts_with(char::is_lowercase) && !phrase.contains([';', ',', ':', '{'])
}
