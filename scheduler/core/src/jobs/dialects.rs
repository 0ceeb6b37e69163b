//! Reads the cron dialects of other schedulers. Stored schedules have one dialect, which every release reads alike.

/// The highest value of each field: second, minute, hour, day, month, weekday and year.
const MAXIMA: [&str; 7] = ["59", "59", "23", "31", "12", "6", "5000"];
const WEEKDAYS: [&str; 8] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// Splits a leading `CRON_TZ=ZONE` or `TZ=ZONE` from an expression.
pub fn split_zone(text: &str) -> (Option<&str>, &str) {
    let rest = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ="));
    let parts = rest.and_then(|it| it.split_once(char::is_whitespace));
    parts.map_or((None, text), |(zone, rest)| (Some(zone), rest.trim_start()))
}

/// Rewrites the steps `N/STEP` and `/STEP` as ranges. Rejects the forms that have no equivalent, with a remedy.
pub fn normalize_cron(text: &str) -> Result<String, String> {
    let fields: Vec<&str> = text.split_whitespace().collect();
    if fields.first().is_some_and(|it| it.eq_ignore_ascii_case("@every")) {
        return Err("@every is not supported; use an ISO 8601 interval such as R//PT90M".into());
    }
    if fields.iter().any(|it| *it == "H" || it.starts_with("H/") || it.starts_with("H(")) {
        return Err("H is not supported; choose a number".into());
    }
    if fields.len() == 6 && (fields[2] == "?" || fields[4] == "?") {
        return Err("a sixth field is the second, not the year; put '0 ' in front".into());
    }
    let maxima = match fields.len() {
        5 => &MAXIMA[1..],
        6 | 7 => &MAXIMA[..],
        _ => return Ok(text.to_owned()),
    };
    let field = |(field, maximum): (&&str, &&str)| {
        let item = |item: &str| match item.split_once('/') {
            Some(("", step)) => format!("*/{step}"),
            Some((first, step)) if first.bytes().all(|it| it.is_ascii_alphanumeric()) => {
                format!("{first}-{maximum}/{step}")
            }
            _ => item.to_owned(),
        };
        field.split(',').map(item).collect::<Vec<_>>().join(",")
    };
    let rewritten: Vec<String> = fields.iter().zip(maxima).map(field).collect();
    Ok(if rewritten == fields { text.to_owned() } else { rewritten.join(" ") })
}

/// Describes where other common schedulers read an expression differently.
pub fn cron_warnings(text: &str) -> Vec<String> {
    let fields: Vec<&str> = text.split_whitespace().collect();
    let ([_, _, day, _, weekday] | [_, _, _, day, _, weekday] | [_, _, _, day, _, weekday, _]) =
        fields[..]
    else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    let is_any = |it: &str| matches!(it.split(',').next(), Some("*" | "?"));
    if !is_any(day)
        && !is_any(weekday)
        && !weekday.starts_with('+')
        && (day.starts_with('*') || weekday.starts_with('*'))
    {
        warnings.push(format!(
            "it runs when either the day '{day}' or the weekday '{weekday}' matches, as in Kubernetes; \
             Debian's cron and cronie require both, which is '+{weekday}' here"
        ));
    }
    let numbers = weekday.split(',').filter_map(|it| it.split(['/', '#']).next());
    let mut numbers = numbers.flat_map(str::chars).filter_map(|it| it.to_digit(8));
    if let Some(number) = numbers.next().filter(|it| *it > 0 && fields.len() > 5 && day == "?") {
        let [here, there] = [number, number - 1].map(|it| WEEKDAYS[it as usize]);
        warnings.push(format!(
            "weekday {number} is {here}, as in cron and Spring, but {there} in Quartz; \
             use a name such as FRI"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::Calendar;
    use crate::model::{Recurrence, Schedule};

    #[test]
    fn open_steps_become_ranges() {
        for (given, expected) in [
            ("0/15 * * * *", "0-59/15 * * * *"),
            ("5,10/20 /2 1/10 FEB/3 MON/2", "5,10-59/20 */2 1-31/10 FEB-12/3 MON-6/2"),
            ("0/30 0/5 14 * * ? 2030/2", "0-59/30 0-59/5 14 * * ? 2030-5000/2"),
            ("*/5  1-5/2 * * *", "*/5  1-5/2 * * *"),
            ("0 3 1-7 * +*/7", "0 3 1-7 * +*/7"),
            ("0 15 10 ? * FRIL", "0 15 10 ? * FRIL"),
            ("@daily", "@daily"),
        ] {
            assert_eq!(normalize_cron(given).as_deref(), Ok(expected));
            let schedule = Schedule { zone: "UTC".into(), rule: Recurrence::Cron(expected.into()) };
            Calendar::new(&schedule).expect(expected);
        }
        for rejected in ["@every 5m", "H/15 * * * *", "0 12 * * ? *"] {
            assert!(normalize_cron(rejected).is_err(), "{rejected}");
        }
        assert_eq!(split_zone("CRON_TZ=Asia/Tokyo  @daily"), (Some("Asia/Tokyo"), "@daily"));
    }

    #[test]
    fn only_ambiguous_expressions_get_a_warning() {
        for (given, expected) in [
            ("0 3 1-7 * */7", "'+*/7'"),
            ("0 3 */2 * MON", "'+MON'"),
            ("0 15 10 ? * 6L", "6 is Saturday, as in cron and Spring, but Friday in Quartz"),
        ] {
            assert!(cron_warnings(given).concat().contains(expected), "{given}");
        }
        for plain in ["0 3 1,15 * 5", "0 3 */2 * *", "0 3 1-7 * +*/7", "0 0 9 ? * FRI#2", "@daily"]
        {
            assert_eq!(cron_warnings(plain), [""; 0], "{plain}");
        }
    }
}
