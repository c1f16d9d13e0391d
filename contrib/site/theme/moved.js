// Follows a link to a page or a section that has moved, by the rules of lua/manual/moved.lua.

const SITE_ROOT = new URL(".", /** @type {HTMLScriptElement} */ (document.currentScript).src);

function followMove() {
  /** @type {Record<string, string | undefined>} */
  const moves = Reflect.get(window, "MOVED");
  const page = location.pathname.slice(SITE_ROOT.pathname.length);
  const section = moves[page + location.hash];
  const newPage = moves[page];
  if (section) {
    location.replace(new URL(section, SITE_ROOT));
  } else if (newPage) {
    const target = new URL(newPage, SITE_ROOT);
    if (location.hash) target.hash = location.hash;
    location.replace(target);
  }
}

followMove();
window.addEventListener("hashchange", followMove);
