"""The program behind `make docs`, which builds the documentation site.

The pages in docs/ are GitHub-flavoured Markdown, and can be read in the repository. The build has three steps:

1. `pages` copies them to build/pages, with README.md as the home page. It fills in the reference from `reference`,
   draws Mermaid diagrams as SVG files, and adds a page for each source file that a page links to. `dialect` adapts the
   Markdown.
2. Zensical renders build/pages into build/site, as zensical.toml configures. mkdocstrings renders the docstrings.
3. `checks` finds the mistakes that Zensical's strict mode does not.
"""
