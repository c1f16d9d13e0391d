// Choose the view from the URL, and render it with the navigation and the connection status.

import { mayObserve, mayOpen } from "./access.js";
import { isSignedOut, LIVE_MS, poll, track, useHealth, useNode, useStatus, useWhoami } from "./api.js";
import { decisionsView, decisionView } from "./decisions.js";
import { renderDialog } from "./dialog.js";
import { byId, h, show } from "./dom.js";
import { count } from "./format.js";
import { logView } from "./log.js";
import { mapView } from "./map.js";
import { membersView, memberView } from "./members.js";
import { movesView } from "./moves.js";
import { overviewView } from "./overview.js";
import { partitionsView, partitionView } from "./partitions.js";
import { policiesView, policyView } from "./policies.js";
import { currentPath, href } from "./route.js";
import { topicsView, topicView } from "./topics.js";
import { badge, empty, muted, notice } from "./widgets.js";

const TICK_MS = 500;
const DRAW_MS = 30; // Responses that arrive together cause one render.

/** @type {{path: string, title: string, views: ((...args: string[]) => Child)[]}[]} views by number of arguments */
const SECTIONS = [
  { path: "", title: "Overview", views: [overviewView] },
  { path: "map", title: "Map", views: [mapView] },
  { path: "members", title: "Members", views: [membersView, memberView] },
  { path: "topics", title: "Topics", views: [topicsView, topicView, partitionView] },
  { path: "partitions", title: "Partitions", views: [partitionsView] },
  { path: "moves", title: "Moves", views: [movesView] },
  { path: "decisions", title: "Decisions", views: [decisionsView, decisionView] },
  { path: "policies", title: "Policies", views: [policiesView, policyView] },
  { path: "log", title: "Log", views: [logView] },
];

/** @returns {{tone: Tone, label: string, warning?: string}} */
function connection() {
  const { data, error, isOld } = useNode();
  if (isSignedOut()) {
    return { tone: "bad", label: "Signed out", warning: "Your credentials were rejected. Reload the page to sign in." };
  }
  if (error) {
    return { tone: "bad", label: "Disconnected", warning: `This page is not updating: ${error.message}. Retrying.` };
  }
  if (!data) return { tone: "plain", label: "Connecting" };
  const inContact = data.leader && data.contactMs >= 0 && data.contactMs <= LIVE_MS;
  const health = useHealth();
  if (inContact && !health.data?.stale) {
    return isOld || (health.data && health.isOld) ? { tone: "plain", label: "Delayed" } : { tone: "good", label: "Live" };
  }
  const cause = data.leader ? "is not in sync with the leader" : "knows no leader";
  const warning = `Stale data: ${data.node} ${cause}. This page shows its local replica at index ${count(data.index)}`
    + ", which may lack recent changes and member failures.";
  return { tone: "warn", label: "Stale", warning };
}

function identity() {
  const me = useWhoami().data;
  if (!me) return null;
  return me.user ? [muted("Signed in as "), me.user, !me.admin && muted(" (not an admin)")] : muted("Authentication is off");
}

function render() {
  const [path = "", ...args] = currentPath();
  const section = SECTIONS.find((item) => item.path === path);
  const { tone, label, warning } = connection();
  const node = useNode().data;
  const status = mayObserve() && useStatus().data;
  const problems = useHealth().data?.reasons.filter((reason) => reason.severity !== "notice").length;

  document.title = `${problems ? `(${problems}) ` : ""}${args.join("/") || section?.title || "Not found"} · veena`;
  document.body.classList.toggle("stale", tone !== "good");
  show("nav", SECTIONS.filter((item) => mayOpen(href([item.path]))).map((item) => h("a",
    { href: href([item.path]), "aria-current": item === section && "page", "data-key": item.title },
    item.title, !item.path && Boolean(problems) && badge("bad", problems))));
  show("user", identity());
  show("connection", badge(tone, label));
  show("banner", warning && notice(tone, warning));
  show("footer", node && `Served by ${node.node} · cluster ${node.cluster}`, status && ` · veena ${status.build}`);
  show("view", section?.views[args.length]?.(...args) ?? empty("This page does not exist."));
  renderDialog();
}

let drawTimer = 0;
addEventListener("redraw", () => {
  drawTimer ||= setTimeout(() => {
    drawTimer = 0;
    track(render);
  }, DRAW_MS);
});

addEventListener("hashchange", ({ oldURL, newURL }) => {
  const [before, after] = [oldURL, newURL].map((url) => new URL(url).hash.split("?")[0]);
  if (before !== after) show("view");
  track(render);
  if (before !== after || document.activeElement?.matches("body, #view")) {
    byId("view").focus();
    scrollTo(0, 0);
  }
});

addEventListener("keydown", (event) => {
  const search = document.querySelector("input[type=search]");
  if (event.key === "/" && search instanceof HTMLElement && !document.activeElement?.matches("input, textarea, dialog *")) {
    event.preventDefault();
    search.focus();
  }
});

setInterval(poll, TICK_MS);
track(render);
