// The locks that are held, with their holders.

const LOCKS_SHOWN = 200;

async function updateLocks(session) {
  const { locks, more, error } = await getJson(`v1/locks?limit=${LOCKS_SHOWN}`).catch((error) => ({ locks: [], error }));
  const body = html("tbody", { id: "locks" }, ...locks.map(({ name, owner, token }) => html("tr", {},
    html("td", {}, readable(bytesOf(name))), html("td", {}, owner), html("td", { class: "figure" }, String(token)))));
  if (!body.isEqualNode($("locks"))) $("locks").replaceWith(body);
  $("lock-table").hidden = !locks.length;
  const seesAll = [...session.read, ...session.write].includes("");
  const none = seesAll ? "No lock is held." : "No lock that you may see is held.";
  setMessage($("locks-state"), error?.message ?? (more ? `These are the first ${LOCKS_SHOWN} locks.` : locks.length ? "" : none));
}
