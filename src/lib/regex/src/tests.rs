use super::*;
use proptest::prelude::*;

fn is_match(expression: &str, text: &str) -> Result<bool, Error> {
    Regex::new(expression, false)?.is_match(text)
}

fn expressions() -> impl Strategy<Value = String> {
    let atoms = [
        "a", "b", "A", "ä", "k", " ", r"\n", ".", "(?s:.)", r"\w", r"\W", r"\d", "[ab]", "[^a]", r"[\wä-]",
        r"\p{Lu}", r"\P{Ll}", r"\R",
    ];
    let assertions = ["^", "$", r"\Z", "(?m:^)", "(?m:$)", r"\b", r"\B", "(?<=a|bb)", r"(?<!\w)"];
    let leaf = prop_oneof![4 => prop::sample::select(atoms.to_vec()), 1 => prop::sample::select(assertions.to_vec())];
    leaf.prop_map(str::to_owned).prop_recursive(4, 24, 4, |inner| {
        let repeats = vec!["*", "+", "?", "*?", "+?", "{2}", "{1,3}", "{0,2}?", "{2,}"];
        let groups = vec!["(", "(?i:", "(?=", "(?!"];
        prop_oneof![
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| parts.concat()),
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("(?:{})", parts.join("|"))),
            (inner.clone(), prop::sample::select(repeats))
                .prop_map(|(body, repeat)| format!("(?:{body}){repeat}")),
            (inner, prop::sample::select(groups)).prop_map(|(body, open)| format!("{open}{body})")),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn results_equal_those_of_fancy_regex(
        expression in expressions(),
        texts in prop::collection::vec("[aaabbAäÄK\u{212A}1 \r\n]{0,40}", 20),
    ) {
        let Ok(reference) = fancy_regex::Regex::new(&expression) else { return Ok(()) };
        let regex = Regex::new(&expression, false).unwrap();
        for text in texts {
            if let Ok(expected) = reference.is_match(&text) {
                prop_assert_eq!(regex.is_match(&text), Ok(expected), "{:?}", text);
            }
        }
    }
}

#[test]
fn constructs_beyond_regular_languages_equal_those_of_fancy_regex() {
    let long = "ab".repeat(400);
    let texts =
        ["", "aa", "aA", "ab", "aab", "abab", "(a(b))", "(a", "<a>", "<a", "/* a */", "b b", "aaac", &long];
    for expression in [
        r"(\w)\1",
        r"(?i)(a)\1",
        r"^(?<x>ab)\k<x>$",
        r"\b(\w+) \1\b",
        r"(a)|\1b",
        "a++a",
        "(?>a|ab)c",
        "^(?>a*)b",
        "^(<)?a(?(1)>)$",
        "^(?((?=a))ab|b)",
        r"^(\((?:[^()]|\g<1>)*\))$",
        r"(?(DEFINE)(?<x>ab))^\g<x>+$",
        r"^/\*(?~\*/)\*/$",
        r"\Ga\Kb",
        "a(*FAIL)|b",
        "^(?:ab){400}$",
        "^(?:ab){401,}",
        "^[ab]{2,900}?$",
        "^(?:ab?){1,700}$",
        "(?<=[ab]{600})a",
        "(?x) a b # comment",
    ] {
        let reference = fancy_regex::Regex::new(expression).unwrap();
        for text in texts {
            assert_eq!(
                is_match(expression, text),
                Ok(reference.is_match(text).unwrap()),
                "{expression} in {text:?}"
            );
        }
    }
}

#[test]
fn ordinary_expressions_need_no_budget_even_for_long_texts() {
    let text = "the disk of host_17 is fine, größe 42; ".repeat(25_000) + "error";
    for (expression, expected) in [
        (r"\w{18}7", false),
        (r"(?i)\berror\b.*\w+", false),
        (".*timeout.*", false),
        ("(?=.*error)(?=.*missing)", false),
        ("^(?!.*OK)", true),
        (r"(\w+\s*)+!", false),
        ("(?i)fail|fatal|panic|denied|error$", true),
        (r"\b(\w+) \1\b", false),
    ] {
        let regex = Regex::new(expression, false).unwrap();
        let mut budget = Budget::EMPTY;
        assert_eq!(budget.run(|| regex.is_match(&text)), Ok(expected), "{expression}");
    }
}

#[test]
fn a_search_stops_at_its_step_limit() {
    assert_eq!(is_match(r"(x+x+)+\1y", &"x".repeat(40)), Err(Error::TooManySteps));
    assert_eq!(is_match("[ab]{5000}c", &"ab".repeat(50_000)), Err(Error::TooManySteps));
}

#[test]
fn an_exhausted_budget_stops_only_expensive_searches() {
    let (expensive, text) = (Regex::new(r"(x+x+)+\1y", false).unwrap(), "x".repeat(40));
    let mut budget = Budget::default();
    let errors: Vec<Error> =
        budget.run(|| (0..1_500).map(|_| expensive.is_match(&text).unwrap_err()).collect());
    assert_eq!(errors.iter().filter(|error| **error == Error::TooManySteps).count(), 19);
    assert_eq!(budget, Budget::EMPTY);
    assert_eq!(budget.run(|| is_match(r"(?i)^\w+$", &text)), Ok(true));
    assert_eq!(expensive.is_match(&text), Err(Error::TooManySteps), "the budget ends with its scope");
}

#[test]
fn compiling_is_limited_too() {
    let many_classes = |n: u32| Regex::new(&format!(r"(?i)[\s\S{n}]"), false).map(drop);
    assert_eq!(Budget::default().run(|| (0..1_000).try_for_each(many_classes)), Err(Error::BudgetExhausted));
    for invalid in
        [r"(a\g<1>\g<1>\g<1>)", "a{1000000}", r"\2(a)", r"\k<x>", r"\g<7>", r"\p{Nope}", "[z-a]", "(*ACCEPT)"]
    {
        assert!(matches!(Regex::new(invalid, false), Err(Error::Invalid(_))), "{invalid}");
    }
    let nested = Regex::new("((((a{200}){200}){200}){200})", false).unwrap();
    assert!(nested.0.instructions.len() < 2_000);
}

#[test]
fn equal_expressions_share_a_program() {
    let [first, second, other] =
        [false, false, true].map(|ignore_case| Regex::new("shared", ignore_case).unwrap());
    assert!(Arc::ptr_eq(&first.0, &second.0));
    assert_eq!((first.is_match("SHARED"), other.is_match("SHARED")), (Ok(false), Ok(true)));
}

#[test]
fn negated_items_of_a_class_ignore_case_before_their_negation() {
    for expression in ["[[:^print:]]", "[[:^ascii:]]", r"[\P{ASCII}]", "[x[^ -~]]"] {
        let regex = Regex::new(expression, true).unwrap();
        assert_eq!((regex.is_match("ok, yes"), regex.is_match("ö")), (Ok(false), Ok(true)), "{expression}");
    }
}

#[test]
fn long_keyword_lists_and_line_counts_stay_within_the_limit() {
    let keywords: Vec<String> =
        (b'a'..=b'z').cycle().take(120).map(|c| format!("{}xception", c as char)).collect();
    assert_eq!(is_match(&keywords.join("|"), &"everything works ".repeat(940)), Ok(false));
    assert_eq!(is_match(r"(.*\n){200}", &("x".repeat(79) + "\n").repeat(20)), Ok(false));
}

#[test]
fn finds_the_match_or_its_first_group() {
    let text = "a=1 id=42;";
    assert_eq!(Regex::new(r"id=(\d+)", false).unwrap().find(text), Ok(Some("id=42")));
    for (expression, expected) in [
        (r"id=(\d+)(;)", Some("42")),
        (r"id=\d+", Some("id=42")),
        (r"(?=id=(\d+))", Some("42")),
        (r"(x)?id", Some("")),
        (r"ID=(\d+)", None),
    ] {
        assert_eq!(Regex::for_first_group(expression).unwrap().find(text), Ok(expected), "{expression}");
    }
    assert_eq!(Regex::for_first_group("(x+x+)+y").unwrap().find(&"x".repeat(5_000)), Ok(None));
}

#[test]
fn subroutine_calls_pay_for_the_size_of_their_group() {
    let expression = |calls| format!("((?:{}){{0}}){}", ".".repeat(20_000), r"\g<1>".repeat(calls));
    assert!(Regex::new(&expression(10), false).is_ok());
    assert_eq!(Regex::new(&expression(8_000), false).unwrap_err(), Error::BudgetExhausted);
}
