//! Prometheus's text format 0.0.4, for scrapers and linters that do not read OpenMetrics.

/// The media type of the format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns whether an `Accept` header names this format and not OpenMetrics.
pub fn is_requested(accept: &str) -> bool {
    let accept = accept.to_ascii_lowercase();
    accept.contains("text/plain") && !accept.contains("application/openmetrics-text")
}

/// Converts OpenMetrics text. The samples stay the same, but the metadata of a counter gets the `_total` suffix too.
pub fn from_openmetrics(text: &str) -> String {
    let mut converted = String::with_capacity(text.len());
    let mut lines = text.lines().filter(|line| *line != "# EOF").peekable();
    while let Some(line) = lines.next() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' '))
            && lines.next_if(|next| next.starts_with("# TYPE ") && next.ends_with(" counter")).is_some()
        {
            converted.extend(["# HELP ", name, "_total ", help, "\n# TYPE ", name, "_total counter\n"]);
        } else {
            converted.extend([line, "\n"]);
        }
    }
    converted
}
