//! Routing: from a method and a target to what the request asks for.

mod query;

use bytes::Bytes;
use goatq_schema::framing::{Guid, SchemaId};
use percent_encoding::percent_decode_str;

pub(crate) use self::query::Query;
use crate::Response;
use crate::content::LATEST;
use crate::outcome::{Code, Refusal};
use crate::subject::{Subject, names_context};

#[derive(Debug, Clone)]
pub struct Request {
    pub(crate) route: Route,
    pub(crate) query: Query,
    pub(crate) body: Bytes,
}

/// What a request costs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A cheap read.
    Read,
    /// May parse or compare schemas, or list many things. It writes nothing.
    Compute,
    Write,
}

/// Whether a response is a JSON object or only the schema's text.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shape {
    Object,
    Text,
}

#[derive(Debug, Clone)]
pub(crate) enum Route {
    Root,
    ClusterId,
    ServerVersion,
    Types,
    Associations,
    Contexts,
    DeleteContext(Subject),
    /// With a subject prefix.
    Subjects(String),
    Schemas(String),
    /// With the subject that selects the context.
    ById(i32, Subject, Shape),
    SubjectsOfId(i32, Subject),
    VersionsOfId(i32, Subject),
    ByGuid(Option<SchemaId>),
    IdsOfGuid(Option<SchemaId>),
    Versions(Subject),
    Version(Subject, i32, Shape),
    ReferencedBy(Subject, i32),
    WithMetadata(Subject),
    LookUp(Subject),
    Register(Subject),
    Check(Subject, Option<i32>),
    DeleteSubject(Subject),
    DeleteVersion(Subject, i32),
    GetConfig(Subject),
    SetConfig(Subject),
    DeleteConfig(Subject),
    GetMode(Subject),
    SetMode(Subject),
    DeleteMode(Subject),
}

impl Request {
    /// Routes a request without reading its body. `target` is the percent-encoded path and query.
    pub fn parse(method: &str, target: &str, body: Bytes) -> Result<Self, Response> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = Query::parse(query)?;
        let decoded = path.split('/').filter(|segment| !segment.is_empty()).map(decode);
        let decoded = decoded.collect::<Result<Vec<_>, _>>()?;
        let segments: Vec<&str> = decoded.iter().map(String::as_str).collect();
        let (context, segments) = match segments.as_slice() {
            ["contexts", context, rest @ ..] => (Some(parse_context(context)?), rest),
            all => (None, all),
        };
        let router = Router { context, segments, query: &query };
        if let Some(route) = router.route(if method == "HEAD" { "GET" } else { method })? {
            return Ok(Self { route, query, body });
        }
        let allowed: Vec<_> =
            ["GET", "POST", "PUT", "DELETE"].into_iter().filter(|it| !matches!(router.route(it), Ok(None))).collect();
        Err(Response::from(if allowed.is_empty() {
            Refusal::new(Code::NoRoute, "HTTP 404 Not Found: the schema registry has no such route")
        } else {
            Refusal::new(Code::WrongMethod, format!("HTTP 405 Method Not Allowed: use {}", allowed.join(" or ")))
        }))
    }

    pub fn kind(&self) -> Kind {
        use Route::*;
        match self.route {
            Register(_) | DeleteSubject(_) | DeleteVersion(..) | DeleteContext(_) => Kind::Write,
            SetConfig(_) | DeleteConfig(_) | SetMode(_) | DeleteMode(_) => Kind::Write,
            LookUp(_) | Check(..) | WithMetadata(_) => Kind::Compute,
            Contexts | Subjects(_) | Schemas(_) | Versions(_) | ReferencedBy(..) => Kind::Compute,
            SubjectsOfId(..) | VersionsOfId(..) | IdsOfGuid(_) => Kind::Compute,
            ById(..) | ByGuid(_) | Version(..) if self.query.format().is_some() => Kind::Compute,
            ById(..) | ByGuid(_) | Version(..) | GetConfig(_) | GetMode(_) => Kind::Read,
            Root | ClusterId | ServerVersion | Types | Associations => Kind::Read,
        }
    }
}

struct Router<'a> {
    /// From a path that starts with `/contexts/CONTEXT`.
    context: Option<Subject>,
    segments: &'a [&'a str],
    query: &'a Query,
}

impl Router<'_> {
    fn route(&self, method: &str) -> Result<Option<Route>, Refusal> {
        use Route::*;
        let subject = |text: &str| Subject::new(&self.qualify(text));
        let scope = |rest: &[&str]| subject(rest.first().copied().unwrap_or_default());
        let hint = || subject(self.query.text("subject").unwrap_or_default());
        let prefix = |default| self.qualify(self.query.text("subjectPrefix").unwrap_or(default));
        let guid = |text| Guid::parse(text).map(SchemaId::Guid);
        let in_named_context = self.context.as_ref().is_some_and(Subject::is_qualified);
        Ok(Some(match (method, self.segments) {
            ("DELETE", []) if in_named_context => DeleteContext(subject("")),
            ("GET" | "POST", []) if !in_named_context => Root,
            ("GET", ["v1", "metadata", "id"]) => ClusterId,
            ("GET", ["v1", "metadata", "version"]) => ServerVersion,
            ("GET", ["associations", "resources" | "subjects", _] | ["associations", "resources", _, _]) => {
                Associations
            }
            ("GET", ["contexts"]) => Contexts,
            ("GET", ["schemas"]) => Schemas(prefix("")),
            ("GET", ["schemas", "types"]) => Types,
            ("GET", ["schemas", "ids", id]) => ById(parse_id(id)?, hint(), Shape::Object),
            ("GET", ["schemas", "ids", id, "schema"]) => ById(parse_id(id)?, hint(), Shape::Text),
            ("GET", ["schemas", "ids", id, "subjects"]) => SubjectsOfId(parse_id(id)?, hint()),
            ("GET", ["schemas", "ids", id, "versions"]) => VersionsOfId(parse_id(id)?, hint()),
            ("GET", ["schemas", "guids", text]) => ByGuid(guid(text)),
            ("GET", ["schemas", "guids", text, "ids"]) => IdsOfGuid(guid(text)),
            ("GET", ["subjects"]) => Subjects(prefix(if self.context.is_some() { "" } else { ":*:" })),
            ("POST", ["subjects", name]) => LookUp(subject(name)),
            ("DELETE", ["subjects", name]) => DeleteSubject(subject(name)),
            ("GET", ["subjects", name, "metadata"]) => WithMetadata(subject(name)),
            ("GET", ["subjects", name, "versions"]) => Versions(subject(name)),
            ("POST", ["subjects", name, "versions"]) => Register(subject(name)),
            ("GET", ["subjects", name, "versions", version]) => {
                Version(subject(name), parse_version(version)?, Shape::Object)
            }
            ("GET", ["subjects", name, "versions", version, "schema"]) => {
                Version(subject(name), parse_version(version)?, Shape::Text)
            }
            ("GET", ["subjects", name, "versions", version, "referencedby"]) => {
                ReferencedBy(subject(name), parse_version(version)?)
            }
            ("DELETE", ["subjects", name, "versions", version]) => {
                DeleteVersion(subject(name), parse_version(version)?)
            }
            ("POST", ["compatibility", "subjects", name, "versions"]) => Check(subject(name), None),
            ("POST", ["compatibility", "subjects", name, "versions", version]) => {
                Check(subject(name), Some(parse_version(version)?))
            }
            ("GET", ["config", rest @ ..]) if rest.len() < 2 => GetConfig(scope(rest)),
            ("PUT", ["config", rest @ ..]) if rest.len() < 2 => SetConfig(scope(rest)),
            ("DELETE", ["config", rest @ ..]) if rest.len() < 2 => DeleteConfig(scope(rest)),
            ("GET", ["mode", rest @ ..]) if rest.len() < 2 => GetMode(scope(rest)),
            ("PUT", ["mode", rest @ ..]) if rest.len() < 2 => SetMode(scope(rest)),
            ("DELETE", ["mode", rest @ ..]) if rest.len() < 2 => DeleteMode(scope(rest)),
            _ => return Ok(None),
        }))
    }

    /// Puts a subject or a prefix in the path's context, unless it names its own.
    fn qualify(&self, text: &str) -> String {
        match &self.context {
            Some(context) if !names_context(text) => format!("{context}{text}"),
            _ => text.to_owned(),
        }
    }
}

fn decode(text: &str) -> Result<String, Refusal> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| Refusal::new(Code::BadRequest, "The URL is not percent-encoded UTF-8"))?.into_owned())
}

/// Accepts `name`, `.name` and `:.name:`.
fn parse_context(text: &str) -> Result<Subject, Refusal> {
    let name = text.strip_prefix(':').unwrap_or(text);
    let name = name.strip_suffix(':').unwrap_or(name);
    if name.contains(':') {
        return Err(Refusal::new(Code::BadRequest, "Invalid context: its name has a colon; choose another name"));
    }
    Ok(Subject::new(&format!(":.{}:", name.strip_prefix('.').unwrap_or(name))))
}

fn parse_id(text: &str) -> Result<i32, Refusal> {
    text.parse().map_err(|_| Refusal::new(Code::NoRoute, format!("HTTP 404 Not Found: '{text}' is no 32-bit id")))
}

fn parse_version(text: &str) -> Result<i32, Refusal> {
    let text = text.trim();
    let version = if text.eq_ignore_ascii_case("latest") { Some(LATEST) } else { text.parse().ok() };
    version.filter(|&version| version > 0 || version == LATEST).ok_or_else(|| {
        let message = format!("The specified version '{text}' is not a valid version id; use 1 or more, or 'latest'");
        Refusal::new(Code::InvalidVersion, message)
    })
}
