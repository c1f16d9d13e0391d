// Searches the manual's sections in the browser. It is a classic script, since a page from the disk cannot load modules.

/** @typedef {{url: string, page: string, title: string, text: string}} Section */

const ROOT = new URL(".", /** @type {HTMLScriptElement} */ (document.currentScript).src);
const RESULTS_MAX = 30;
const EXCERPT_LENGTH = 200;
const TYPICAL_SECTION_LENGTH = 1200;
const STOP_WORDS = new Set("a an and are can do does how i in is it my of on the to what when why with".split(" "));
// Words that operators know from other systems, each with the manual's words for the same thing.
const SYNONYMS = new Map(Object.entries({
  acl: ["grant", "permission"],
  acls: ["grant", "permission"],
  dead: ["dies"],
  down: ["dead", "dies"],
  failed: ["dead", "dies"],
  k8s: ["kubernetes"],
  node: ["server"],
  nodes: ["server"],
  rollback: ["roll back"],
}));

const input = /** @type {HTMLInputElement} */ (document.getElementById("query"));
const results = /** @type {HTMLElement} */ (document.getElementById("results"));

/** @type {Promise<Section[]> | undefined} */
let sectionsLoaded;

/** The index is as large as the manual, so only a reader who searches loads it. */
function loadSections() {
  sectionsLoaded ??= new Promise((resolve) => {
    const script = document.createElement("script");
    script.src = new URL("search-index.js", ROOT).href;
    script.onload = () => resolve(Reflect.get(window, "SECTIONS"));
    document.head.append(script);
  });
  return sectionsLoaded;
}

/**
 * Returns a regular expression's source for a word. A plain word matches without its ending, so "restore" finds
 * "restoring". A name such as min_in_sync stays whole, and also finds the option --min-in-sync.
 * @param {string} word
 */
function patternOf(word) {
  const stem = word.replace(/^([a-z]{4,}?)(ing|ed|es|e|s)$/, "$1");
  // "add" must find "adding", but not "address".
  const ending = stem.length > 3 ? "[a-z]*" : "[a-z]{0,3}(?![a-z])";
  return `(?<![a-z0-9])${stem.replace(/[_-]/g, "[_-]")}${ending}`;
}

/** Returns a pattern for each word of the query, which also matches its synonyms. @param {string} query */
function patternsOf(query) {
  const words = query.toLowerCase().match(/[a-z0-9]+(?:[_-][a-z0-9]+)*/g) ?? [];
  const significant = words.filter((word) => !STOP_WORDS.has(word));
  return (significant.length ? significant : words).map((word) => {
    const alternatives = [word, ...SYNONYMS.get(word) ?? []];
    return `(?:${alternatives.map(patternOf).join("|")})`;
  });
}

/**
 * Returns a function that gives the factor by which a section as a whole suits the query.
 * @param {string} query @param {string[]} patterns
 */
function boosts(query, patterns) {
  const anyWord = new RegExp(patterns.join("|"), "gi");
  const phrase = new RegExp(patterns.join(".{1,5}"), "i");
  const tableRow = new RegExp(`(?<![_-])${patterns[0]} ·`, "i");
  const isName = patterns.length === 1 && /[_-]/.test(query);
  return (/** @type {Section} */ { url, title, text }) => {
    const otherWords = title.toLowerCase().replace(anyWord, "").split(" ").filter((word) => word && !STOP_WORDS.has(word));
    let boost = 1;
    // A heading of one plain word, such as "Restore", usually belongs to a special case.
    if (otherWords.length === 0 && (isName || title.includes(" "))) boost *= 2;
    if (isName && tableRow.test(text)) boost *= 1.6;
    if (phrase.test(`${title} ${text}`)) boost *= 1.3;
    if (url.startsWith("reference/")) boost *= 0.85;
    if (/^(contributing|benchmarks)/.test(url)) boost *= 0.5;
    // A page about one product repeats general tasks, such as replacing a broker, for that product alone.
    const product = url.match(/(kafka|kubernetes|redis)\.html/)?.[1];
    if (product && !product.match(anyWord)) boost *= 0.6;
    return boost;
  };
}

/**
 * Returns the matching sections, best first. Rare words count most (BM25), and a word in a heading counts extra.
 * @param {Section[]} sections @param {string} query
 */
function search(sections, query) {
  const patterns = patternsOf(query);
  const found = sections.map((section) => ({ section, score: 0, words: 0 }));
  for (const pattern of patterns) {
    const word = new RegExp(pattern, "gi");
    const counts = sections.map(({ page, title, text }) =>
      [page, title, text].map((field) => field.match(word)?.length ?? 0));
    const rarity = Math.log(1 + sections.length / (1 + counts.filter(([, title, text]) => title || text).length));
    counts.forEach(([inPage, inTitle, inText], i) => {
      const damping = 0.6 + 0.6 * sections[i].text.length / TYPICAL_SECTION_LENGTH;
      const score = 2 * inText / (inText + damping) + 1.5 * Math.sign(inTitle) + Math.sign(inPage);
      found[i].score += rarity * score;
      found[i].words += Math.sign(score);
    });
  }
  const boostOf = boosts(query, patterns);
  const matches = found.filter((each) => each.words > 0);
  for (const each of matches) each.score *= boostOf(each.section) * each.words / patterns.length;
  return matches.sort((a, b) => b.score - a.score).map((each) => each.section);
}

/** @param {string} tag @param {(Node | string)[]} children */
function element(tag, ...children) {
  const node = document.createElement(tag);
  node.append(...children);
  return node;
}

/** @param {string} text @param {string[]} patterns */
function marked(text, patterns) {
  return text.split(new RegExp(`(${patterns.join("|")})`, "i")).map((part, i) => i % 2 ? element("mark", part) : part);
}

/** Returns the passage that has most of the words. @param {string} text @param {string[]} patterns */
function excerpt(text, patterns) {
  const words = patterns.map((pattern) => new RegExp(pattern, "i"));
  let best = { start: 0, count: 0 };
  for (const match of text.matchAll(new RegExp(patterns.join("|"), "gi"))) {
    const start = text.lastIndexOf(" ", Number(match.index) - EXCERPT_LENGTH / 4) + 1;
    const count = words.filter((word) => word.test(text.slice(start, start + EXCERPT_LENGTH))).length;
    if (count > best.count) best = { start, count };
  }
  const end = text.indexOf(" ", best.start + EXCERPT_LENGTH);
  return (best.start ? "… " : "") + (end < 0 ? text.slice(best.start) : text.slice(best.start, end) + " …");
}

/** @param {Section} section @param {string} query */
function resultLink(section, query) {
  const patterns = patternsOf(query);
  const url = new URL(section.url, ROOT);
  url.searchParams.set("q", query);
  const link = element("a", element("strong", section.title), section.page === section.title ? "" : section.page,
    element("p", ...marked(excerpt(section.text, patterns), patterns)));
  link.setAttribute("href", url.href);
  return link;
}

async function showResults() {
  const sections = await loadSections();
  const query = input.value.trim();
  const links = search(sections, query).slice(0, RESULTS_MAX).map((section) => resultLink(section, query));
  results.replaceChildren(...links.length ? links : [element("p", `Nothing in the manual matches “${query}”.`)]);
  results.hidden = query === "";
  results.scrollTop = 0;
}

/** Marks the words in the section that a result has led to, and shows the first, which may be far down a table. */
function markSection() {
  const patterns = patternsOf(new URLSearchParams(location.search).get("q") ?? "");
  const heading = document.getElementById(location.hash.slice(1));
  if (!patterns.length || !heading) return;
  for (let block = heading.nextElementSibling; block && !/^H\d/.test(block.tagName); block = block.nextElementSibling) {
    for (const parent of [block, ...block.querySelectorAll("*")]) {
      for (const node of [...parent.childNodes]) {
        if (node instanceof Text) node.replaceWith(...marked(node.data, patterns));
      }
    }
  }
  const first = document.querySelector("article mark");
  const isTitle = new RegExp(patterns.join("|"), "i").test(heading.textContent ?? "");
  if (first && !isTitle && first.getBoundingClientRect().top - heading.getBoundingClientRect().top > innerHeight / 2) {
    first.scrollIntoView({ block: "center" });
  }
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const stops = [input, ...results.querySelectorAll("a")];
  const position = stops.findIndex((stop) => stop === document.activeElement);
  if (event.key === "/" && position !== 0) {
    input.focus();
    input.select();
  } else if (results.hidden || position < 0) {
    return;
  } else if (event.key === "Escape") {
    input.blur();
    results.hidden = true;
  } else if (event.key === "ArrowDown") {
    stops[position + 1]?.focus();
  } else if (event.key === "ArrowUp") {
    stops[position - 1]?.focus();
  } else if (event.key === "Enter" && position === 0) {
    stops[1]?.click();
  } else {
    return;
  }
  event.preventDefault();
}

input.addEventListener("input", showResults);
input.addEventListener("focus", showResults);
document.addEventListener("keydown", onKey);
document.addEventListener("click", (event) => {
  if (event.target !== input) results.hidden = true;
});
// The browser scrolls to the anchor while the page loads, which would undo an earlier scroll.
window.addEventListener("load", () => setTimeout(markSection));
document.querySelector("#pages [aria-current]")?.scrollIntoView({ block: "nearest" });
