//! `POST parse`: reads the fields of a form with the parsers of the CLI's flags. It changes nothing.

use std::fmt::Display;

use http::Response;
use platform_state::namespaces::GROUP_PREFIX;
use platform_state::people;
use scheduler_api::template::Route;
use scheduler_api::text;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::frontends::http::body::{self, ApiError, Body};
use crate::service::master::Master;

const REQUEST_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Parser {
    Amount,
    Constraints,
    Count,
    HttpPath,
    Megabytes,
    Member,
    Number,
    Port,
    Quantities,
    Route,
    Seconds,
    Variables,
    VolumeSize,
}

#[derive(Deserialize)]
struct Field {
    parser: Parser,
    text: String,
}

/// Responds with `{"value": …}` or `{"error": …}` for each field of a list.
pub(super) fn handle(master: &Master, request: &[u8]) -> Result<Response<Body>, ApiError> {
    if request.len() > REQUEST_BYTES_MAX {
        return Err(ApiError::BadRequest(format!("the fields exceed {REQUEST_BYTES_MAX} bytes")));
    }
    let fields: Vec<Field> = serde_json::from_slice(request)
        .map_err(|error| ApiError::BadRequest(format!("Invalid JSON: {error}")))?;
    let has_passwords = master.access.credentials().entries().next().is_some();
    let results = fields.iter().map(|field| match field.parse(has_passwords) {
        Ok(value) => json!({ "value": value }),
        Err(error) => json!({ "error": error }),
    });
    Ok(body::json(results.collect::<Value>().to_string()))
}

impl Field {
    fn parse(&self, has_passwords: bool) -> Result<Value, String> {
        let word = self.text.trim();
        match self.parser {
            Parser::Amount => encode(text::amount(word)),
            Parser::Constraints => lines(&self.text, |line| text::constraint(line.trim_end())),
            Parser::Count => encode(word.parse::<u32>().map_err(|_| "expected a whole number")),
            Parser::HttpPath => Ok(text::http_path(word).into()),
            Parser::Megabytes => encode(text::megabytes(word)),
            Parser::Member => member(word, has_passwords),
            Parser::Number => encode(text::number(word)),
            Parser::Port => encode(word.parse::<u16>().map_err(|_| "expected a port up to 65535")),
            Parser::Quantities => encode(text::quantities(word)),
            Parser::Route => encode(word.parse::<Route>()),
            Parser::Seconds => encode(text::seconds(word)),
            Parser::Variables => lines(&self.text, text::pair),
            Parser::VolumeSize => encode(text::volume_size(word)),
        }
    }
}

fn encode(result: Result<impl Serialize, impl Display>) -> Result<Value, String> {
    result.map(|value| json!(value)).map_err(|error| error.to_string())
}

/// Parses each line like one use of a repeatable flag.
fn lines<T: Serialize>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, &'static str>,
) -> Result<Value, String> {
    let numbered = text.lines().map(str::trim_start).zip(1..).filter(|(line, _)| !line.is_empty());
    numbered
        .map(|(line, number)| {
            encode(parse(line).map_err(|cause| format!("line {number}: {cause}")))
        })
        .collect()
}

/// Rejects a name that no client could authenticate as. A file of credentials can have any name.
fn member(name: &str, has_passwords: bool) -> Result<Value, String> {
    if !has_passwords && !name.starts_with(GROUP_PREFIX) && !people::is_sso(name) {
        people::check_principal(name)?;
    }
    Ok(name.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(parser: Parser, text: &str) -> Result<Value, String> {
        Field { parser, text: text.into() }.parse(false)
    }

    #[test]
    fn a_member_has_a_name_that_a_client_can_authenticate_as() {
        for name in ["ann", "group:support team", "sso:ann+a@example.org"] {
            assert_eq!(parse(Parser::Member, name), Ok(name.into()));
        }
        parse(Parser::Member, "ann smith").expect_err("no token has this name");
        assert_eq!(member("ann smith", true), Ok("ann smith".into()));
    }

    #[test]
    fn lines_are_parsed_like_repeated_flags() {
        assert_eq!(parse(Parser::Variables, "A=b=c\n\n B="), Ok(json!([["A", "b=c"], ["B", ""]])));
        assert_eq!(parse(Parser::Variables, "A=1\n\nB"), Err("line 3: expected KEY=VALUE".into()));
    }
}
