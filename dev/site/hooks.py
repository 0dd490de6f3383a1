"""Adapts the repository's Markdown to MkDocs, so that the pages need no syntax of the site.

The navigation comes from the index, docs/README.md. A file outside of docs/ that a page links to
becomes a page below source/.
"""

import posixpath
import re
import subprocess
import textwrap
from pathlib import Path
from typing import Any

import griffe
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]

LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+")
"""The path of a relative link."""

PYTHON_AND_NODE = re.compile(
    r"^(```python\n(?:(?!```).*\n)*```\n)\n+(```[jt]s\n(?:(?!```).*\n)*```\n)", re.MULTILINE
)

PYTHON_MODULES = [
    "pinfold",
    "pinfold.asyncio",
    "pinfold.testing",
    "pinfold.django",
    "pinfold.opentelemetry",
]

REFERENCES = {
    "python": "pinfold.html",
    "node": "node/index.html",
    "c": "c/index.html",
    "rust": "rust/pinfold_client/index.html",
}
"""The first page of each generated reference, below api/."""


def on_config(config: MkDocsConfig) -> None:
    nav: list[Any] = [{"Contents": "README.md"}]
    section = nav
    for line in (ROOT / "docs/README.md").read_text().splitlines():
        if line.startswith("## "):
            section = []
            nav.append({line.removeprefix("## "): section})
        elif entry := re.match(r"- \[(.+?)\]\((.+?)\)", line):
            section.append({entry[1]: entry[2]})
    nav.append({"Python API": [{module: f"api/{module}.md"} for module in PYTHON_MODULES]})
    config.nav = nav


def on_files(files: Files, config: MkDocsConfig) -> None:
    pending = [f"docs/{page.src_uri}" for page in files.documentation_pages()]
    seen = set(pending)
    while pending:
        path = pending.pop()
        text, linked = relink(markdown_of(path), path)
        pending += linked - seen
        seen |= linked
        if page := files.get_file_from_path(site_path(path)):
            page.content_string = text
        else:
            hidden = "---\nsearch:\n  exclude: true\n---\n"
            files.append(File.generated(config, site_path(path), content=hidden + text))
    for module in PYTHON_MODULES:
        files.append(File.generated(config, f"api/{module}.md", content=python_api(module)))
    files.append(File.generated(config, "site.css", abs_src_path=str(ROOT / "dev/site/site.css")))


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    if page.file.src_uri.startswith("source/") and not page.file.src_uri.endswith(".md.md"):
        return markdown
    markdown = re.sub(r"(?m)^<!-- (from .*|end|bench|end bench) -->\n", "", markdown)
    markdown = PYTHON_AND_NODE.sub(
        lambda pair: tab("Python", pair[1]) + tab("Node", pair[2]), markdown
    )
    # Python-Markdown needs four spaces in a list item, and no escape for a pipe in a table's code.
    markdown = re.sub(
        r"(?m)^\d\. .*\n(?:\n|   .*\n)*", lambda item: item[0].replace("\n   ", "\n    "), markdown
    )
    markdown = re.sub(r"(?m)^\|.*", lambda row: row[0].replace("\\|", "|"), markdown)
    if "```mermaid" in markdown:
        # Without this script, the theme would download Mermaid from another site.
        script = posixpath.relpath("assets/mermaid.js", posixpath.dirname(page.url) or ".")
        markdown += f'\n<script src="{script}"></script>\n'
    return link_references(markdown, page.file.src_uri)


def on_page_content(html: str, page: Page, **_: object) -> str:
    """Removes the reStructuredText markup of docstrings that Markdown does not know."""
    if not page.file.src_uri.startswith("api/"):
        return html
    html = re.sub(r":(?:attr|class|data|exc|func|meth|mod):(?=<code>)", "", html)
    return html.replace(" ::</p>", "</p>").replace("::</p>", ":</p>")


def site_path(path: str) -> str:
    """Returns the place in the site of the repository's file or directory `path`."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    # MkDocs skips hidden directories.
    return f"source/{path.removeprefix('.')}.md"


def markdown_of(path: str) -> str:
    """Returns a page as it is, a source file as a code block, and a directory as a list."""
    file = ROOT / path
    if file.is_dir():
        listed = subprocess.check_output(["git", "ls-files"], cwd=file, text=True).splitlines()
        names = sorted({name.split("/")[0] for name in listed})
        # Links in every directory would copy the whole repository into the site.
        is_linked = path.startswith(("examples", "server/packaging"))
        items = (f"[{name}]({file.name}/{name})" if is_linked else name for name in names)
        return f"# {path}\n\n" + "".join(f"- {item}\n" for item in items)
    if file.suffix == ".md":
        return file.read_text()
    language = {".mjs": "js", ".cjs": "js", ".mts": "ts"}.get(file.suffix, file.suffix[1:])
    return f"# {path}\n\n``````{language}\n{file.read_text()}\n``````\n"


def relink(markdown: str, path: str) -> tuple[str, set[str]]:
    """Points the links of the page for `path` into the site. Also returns the linked sources."""
    sources: set[str] = set()
    if (ROOT / path).is_file() and not path.endswith(".md"):
        return markdown, sources

    def convert(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(path), link[0]))
        if not target.startswith("docs/"):
            sources.add(target)
        return posixpath.relpath(site_path(target), posixpath.dirname(site_path(path)) or ".")

    return LINK.sub(convert, markdown), sources


def tab(title: str, block: str) -> str:
    return f'=== "{title}"\n\n{textwrap.indent(block, "    ")}\n'


def link_references(markdown: str, page: str) -> str:
    """Links the pages about each language to its generated reference, which only the site has."""
    for language, start in REFERENCES.items():
        if page == f"languages/{language}.md":
            link = f'<a href="../api/{start}">API reference</a>'
            markdown = markdown.replace("API reference", link, 1)
    if page == "languages/python.md":
        for name in most_used_python_names():
            markdown = markdown.replace(f"`{name}`", f"[`{name}`][pinfold.{name}]", 1)
    if page == "languages/rust.md":
        crate = r'<a href="../api/rust/\1/index.html"><code>\1</code></a>'
        markdown = re.sub(r"`(pinfold_\w+)`", crate, markdown)
    return markdown


def most_used_python_names() -> list[str]:
    page = (ROOT / "docs/languages/python.md").read_text().split("\n## ")[0]
    return re.findall(r"`(\w+)`", " ".join(re.findall(r"(?m)^\| (.+?) \|", page)))


def python_api(name: str) -> str:
    """Returns the page that documents the module's public names, the most used ones first."""
    search_paths = [ROOT / "python/src"]
    module = griffe.load(name, search_paths=search_paths, resolve_aliases=True)
    public = [
        key
        for key, member in module.members.items()
        if not key.startswith("_")
        and (not isinstance(member, griffe.Alias) or member.target_path.startswith("pinfold"))
        and not member.is_module
        and (name == "pinfold" or member.is_public)
    ]
    first = [key for key in most_used_python_names() if key in public]
    keys = first + sorted(set(public) - set(first))
    return f"# {name}\n\n" + "".join(f"::: {name}.{key}\n\n" for key in keys)
