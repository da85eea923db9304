"""What people see of a service in a browser: where to go, the API's documentation, and what each problem means.

Everything comes from this process, and the pages let nothing else in: they work without the internet.
"""

import re
from collections.abc import Mapping
from html import escape
from importlib.metadata import version
from importlib.resources import files
from pathlib import Path
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Header, Request, Response
from fastapi.responses import FileResponse, JSONResponse

from libs.edge.problem_details import TITLES
from libs.edge.problem_types import PROBLEM_TYPES, ClientAdvice, ProblemType
from libs.kernel.errors import NotFoundError

SECURITY_HEADERS = {
    # The documentation's style sheet has its small icons in itself, as data.
    "Content-Security-Policy": "default-src 'self'; img-src 'self' data:; base-uri 'none'; frame-ancestors 'none'",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
ASSET_MAX_AGE_SECONDS = 3600

Links = Mapping[str, tuple[str, str]]
"""Where to go from the first page: each name with its path and what is there."""

LINKS: Links = {
    "docs": ("/docs", "the API, to read and to try"),
    "openapi": ("/openapi.json", "the same for programs"),
    "problems": ("/problems", "what each error means, and what to do next"),
    "health": ("/healthz", "whether the process runs"),
    "readiness": ("/readyz", "whether it can answer, and what stands still behind it"),
}

_STATIC = Path(__file__).with_name("static")
_SWAGGER_UI = Path(str(files("fastapi_swagger.resources")))
# By name and not by folder: nothing else in a folder is ever served.
_ASSETS: Mapping[str, tuple[Path, str]] = {
    "docs.js": (_STATIC, "text/javascript"),
    "page.css": (_STATIC, "text/css"),
    "favicon-32x32.png": (_SWAGGER_UI, "image/png"),
    "swagger-ui-bundle.js": (_SWAGGER_UI, "text/javascript"),
    "swagger-ui.css": (_SWAGGER_UI, "text/css"),
}


async def _root_path(request: Request) -> str:
    return str(request.scope.get("root_path", ""))


Accept = Annotated[str, Header()]
# The prefix of every link: the path under which a proxy shows the service.
Root = Annotated[str, Depends(_root_path)]


def docs_router(service: str, description: str, links: Links) -> APIRouter:
    """The routes of a service's pages. They are for people, so the API's document does not list them."""
    routes = APIRouter(include_in_schema=False)
    about = {"service": service, "description": description, "version": version("dockyard")}

    @routes.get("/")
    async def show_index(root: Root, accept: Accept = "") -> Response:
        if prefers_json(accept):
            return _json_response({**about, "links": {name: root + path for name, (path, _) in links.items()}})
        return _page_response(root, f"Dockyard {service}", _render_index(root, about, links))

    @routes.get("/docs")
    async def show_docs(root: Root) -> Response:
        return _html_response(root, f"Dockyard {service}: API", "swagger-ui.css", _DOCS_TEMPLATE.format(root=root))

    @routes.get("/docs/{name}")
    async def show_asset(name: str) -> Response:
        if name not in _ASSETS:
            raise NotFoundError("the documentation has no such file")
        folder, media_type = _ASSETS[name]
        headers = {**SECURITY_HEADERS, "Cache-Control": f"max-age={ASSET_MAX_AGE_SECONDS}"}
        return FileResponse(folder / name, media_type=media_type, headers=headers)

    @routes.get("/problems")
    async def list_problems(root: Root, accept: Accept = "") -> Response:
        if prefers_json(accept):
            return _json_response(
                {"problems": [_problem_to_dict(root, code, problem) for code, problem in sorted(PROBLEM_TYPES.items())]}
            )
        return _page_response(root, "Problems", _render_table(root, PROBLEM_TYPES))

    @routes.get("/problems/{code}")
    async def show_problem(code: str, root: Root, accept: Accept = "") -> Response:
        problem = PROBLEM_TYPES.get(code)
        if problem is None:
            raise NotFoundError(f"there is no problem {code[:64]!r}")
        if prefers_json(accept):
            return _json_response(_problem_to_dict(root, code, problem))
        return _page_response(root, f"Problem {code}", _render_problem(root, problem))

    return routes


def prefers_json(accept: str) -> bool:
    """Whether an Accept header asks for JSON rather than for a page (RFC 9110 §12.5.1); "" and */* get the page."""
    weights = dict(_parse_media_range(media_range) for media_range in accept.lower().split(","))
    return weights.get("application/json", 0.0) > weights.get("text/html", 0.0)


def _parse_media_range(media_range: str) -> tuple[str, float]:
    """`text/html;q=0.8` as its type and its weight; a weight that cannot be read is none."""
    media_type, *parameters = (part.strip() for part in media_range.split(";"))
    weight = next((parameter[2:] for parameter in parameters if parameter.startswith("q=")), "1")
    return media_type, float(weight) if weight.replace(".", "", 1).isdecimal() and weight.isascii() else 0.0


def _json_response(body: Any) -> Response:
    return JSONResponse(body, headers={**SECURITY_HEADERS, "Vary": "Accept"})


def _page_response(root: str, title: str, body: str) -> Response:
    """`title` is text, `body` is HTML."""
    return _html_response(root, title, "page.css", f"<h1>{escape(title)}</h1>\n{body}")


def _html_response(root: str, title: str, style: str, body: str) -> Response:
    html = f"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{escape(title)}</title>
<link rel="icon" href="{root}/docs/favicon-32x32.png">
<link rel="stylesheet" href="{root}/docs/{style}">
</head>
<body>
{body}
</body>
</html>
"""
    return Response(html, media_type="text/html", headers={**SECURITY_HEADERS, "Vary": "Accept"})


_DOCS_TEMPLATE = """<div id="swagger-ui"></div>
<noscript>This page needs JavaScript; <a href="{root}/openapi.json">the document behind it</a> does not.</noscript>
<script src="{root}/docs/swagger-ui-bundle.js"></script>
<script src="{root}/docs/docs.js"></script>"""


def _render_index(root: str, about: Mapping[str, str], links: Links) -> str:
    items = "\n".join(f'<li><a href="{root}{path}">{path}</a>: {meaning}</li>' for path, meaning in links.values())
    return f"<p>{escape(about['description'])} Version {escape(about['version'])}.</p>\n<ul>\n{items}\n</ul>"


def _problem_to_dict(root: str, code: str, problem: ProblemType) -> dict[str, Any]:
    responses = [{"status": advice.status, "next_step": advice.next_step} for advice in problem.all_advice]
    return {"type": f"{root}/problems/{code}", "code": code, "meaning": problem.meaning, "answers": responses}


def _render_problem(root: str, problem: ProblemType) -> str:
    responses = "\n".join(_render_advice(advice) for advice in problem.all_advice)
    footer = f'<footer><a href="{root}/problems">All problems</a></footer>'
    return f"<p>{_render_text(problem.meaning)}</p>\n<dl>\n{responses}\n</dl>\n{footer}"


def _render_advice(advice: ClientAdvice) -> str:
    return f"<dt>{advice.status}: {escape(TITLES[advice.status])}</dt>\n<dd>{_render_text(advice.next_step)}</dd>"


def _render_table(root: str, problems: Mapping[str, ProblemType]) -> str:
    rows = "\n".join(_render_row(root, code, problem) for code, problem in sorted(problems.items()))
    return f"<table>\n<tr><th>code</th><th>status</th><th>meaning</th></tr>\n{rows}\n</table>"


def _render_row(root: str, code: str, problem: ProblemType) -> str:
    statuses = ", ".join(sorted({str(advice.status) for advice in problem.all_advice}))
    link = f'<a href="{root}/problems/{code}"><code>{code}</code></a>'
    return f"<tr><td>{link}</td><td>{statuses}</td><td>{_render_text(problem.meaning)}</td></tr>"


def _render_text(text: str) -> str:
    """A sentence as HTML; what it has in backquotes is code."""
    return re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text))
