"""An MkDocs hook that draws Mermaid's sequence diagrams as a CSS grid, since Debian has no package of Mermaid."""

import html
import logging
import re

log = logging.getLogger("mkdocs.veena")


def cell(kind, row, columns, text=""):
    """Each participant has two columns of the grid, and its lifeline runs between them."""
    area = f"{row} / {columns[0]} / auto / {columns[1]}"
    return f'<div class="{kind}" style="grid-area: {area}">{html.escape(text)}</div>'


def draw(lines):
    """Return the HTML for the lines of a sequence diagram. Raise ValueError for any other syntax."""
    lifelines = {}
    heads = []
    rows = []
    for line in lines:
        row = len(rows) + 2
        if participant := re.fullmatch(r"participant (\w+) as (.*)", line):
            middle = 2 * len(lifelines) + 2
            lifelines[participant[1]] = middle
            heads.append(cell("participant", 1, (middle - 1, middle + 1), participant[2]))
        elif note := re.fullmatch(r"Note over (\w+): (.*)", line) or re.fullmatch(r"(\w+)->>\1: (.*)", line):
            middle = lifelines[note[1]]
            rows.append(cell("note", row, (middle - 1, middle + 1), note[2]))
        elif message := re.fullmatch(r"(\w+)(--?)>>(\w+): (.*)", line):
            ends = lifelines[message[1]], lifelines[message[3]]
            direction = "right" if ends[0] < ends[1] else "left"
            style = "response" if message[2] == "--" else "request"
            rows.append(cell(f"message {direction} {style}", row, sorted(ends), message[4]))
        elif re.fullmatch(r"loop .*|par|and|end", line):
            rows.append(cell("frame", row, (1, 2 * len(lifelines) + 1), "in parallel" if line == "par" else line))
        else:
            raise ValueError(line)
    for middle in lifelines.values():
        heads.append(f'<div class="lifeline" style="grid-area: 2 / {middle} / {len(rows) + 2}"></div>')
    return f'<figure class="sequence">{"".join(heads + rows)}</figure>'


def on_page_markdown(markdown, page, config, files):
    def replace(block):
        kind, *lines = (line.strip() for line in block[1].splitlines())
        try:
            if kind != "sequenceDiagram":
                raise ValueError(kind)
            return draw(lines)
        except ValueError as error:
            log.warning("%s: the site cannot draw '%s'; draw the diagram as text", page.file.src_uri, error)
            return block[0]

    return re.sub(r"^```mermaid\n(.*?)^```$", replace, markdown, flags=re.MULTILINE | re.DOTALL)
