// What the user may read. The page offers no link or tab that would end in a refusal.

import { useHealth, useWhoami } from "./api.js";

export const isAdmin = () => Boolean(useWhoami().data?.admin);

/** False until the server has responded, so that nothing is offered and then withdrawn. */
export const mayObserve = () => useHealth().data !== undefined || isAdmin();

/** @param {string} url of a view */
export function mayOpen(url) {
  const [, section] = url.split(/[/?]/);
  if (section === "topics") return true;
  return section === "log" ? isAdmin() : mayObserve();
}
