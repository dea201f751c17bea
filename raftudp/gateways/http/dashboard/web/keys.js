// The keys below a prefix, as folders or as the result of a search, and their changes.

const PAGE_KEYS = 200, SEARCH_PAGE_KEYS = 1000, CHANGES_SHOWN = 50, SHORT_KEY_BYTES = 1024, KEY_BYTES_MAXIMUM = 4096;

/** The rows for one prefix and search text. It reads pages, and a watch keeps it current. */
class Listing {
  /** By key: {value, revision, isChanged}, or {isFolder}. */
  rows = new Map();
  hasMore = true;
  isClosed = false;
  isReading = false;
  keysRead = 0;
  #after = "";
  #rowsWanted = 0;
  /** The changes that arrive while a page is read. The page may be older than they are. */
  #pending = null;

  constructor(prefix, search) {
    this.prefix = prefix;
    this.search = search.toLowerCase();
  }

  /** Reads until it has a page of new rows, or all keys. `onPage` is called after each request. */
  async readMore(onPage) {
    this.#rowsWanted = this.rows.size + PAGE_KEYS;
    this.isReading = true;
    while (this.hasMore && !this.isClosed && this.rows.size < this.#rowsWanted) {
      const pending = this.#pending = [];
      try {
        await this.#readPage();
      } finally {
        this.#pending = null;
        for (const change of pending) this.apply(change);
      }
      if (!this.isClosed) onPage();
    }
    this.isReading = false;
  }

  async #readPage() {
    const limit = this.search ? SEARCH_PAGE_KEYS : PAGE_KEYS;
    const { items, more } = await getJson(`v1/keys?prefix=${inAddress(this.prefix)}&after=${inAddress(this.#after)}&limit=${limit}`);
    for (const item of items) this.#set(bytesOf(item.key), item, false);
    this.keysRead += items.length;
    this.hasMore = more;
    if (items.length) this.#continueAfter(bytesOf(items.at(-1).key));
  }

  /** The rest of a folder is skipped. Proxies limit the length of a URL, so a short key is tried first. */
  #continueAfter(key) {
    const end = this.#folderOf(key)?.padEnd(key.length > SHORT_KEY_BYTES ? KEY_BYTES_MAXIMUM : SHORT_KEY_BYTES, "\xff");
    this.#after = end ?? key;
  }

  apply(change) {
    const key = bytesOf(change.key);
    if (this.#pending) this.#pending.push(change);
    else if (!this.hasMore || key <= this.#after) this.#set(key, change, true);
    if (this.#pending || this.rows.size <= this.#rowsWanted + PAGE_KEYS) return;
    const keys = [...this.rows.keys()].sort(); // new keys must not make the table endless
    for (const surplus of keys.splice(this.#rowsWanted)) this.rows.delete(surplus);
    this.#continueAfter(keys.at(-1));
    this.hasMore = true;
  }

  #folderOf(key) {
    const slash = this.search ? -1 : key.indexOf("/", this.prefix.length);
    return slash < 0 ? null : key.slice(0, slash + 1);
  }

  #set(key, { value, revision }, isChanged) {
    const folder = this.#folderOf(key), matches = (text) => typeof text === "string" && text.toLowerCase().includes(this.search);
    if (folder) this.rows.set(folder, { isFolder: true, isChanged, mayBeEmpty: value === null });
    else if (value !== null && [readable(key), value].some(matches)) this.rows.set(key, { value: preview(value), revision, isChanged });
    else this.rows.delete(key);
  }

  async removeEmptyFolders() {
    for (const [folder, row] of [...this.rows].filter(([, { mayBeEmpty }]) => mayBeEmpty)) {
      row.mayBeEmpty = false;
      const { items } = await getJson(`v1/keys?prefix=${inAddress(folder)}&limit=1`);
      if (!items.length && this.rows.get(folder) === row) this.rows.delete(folder);
    }
  }
}

class Keys {
  #prefix = "";
  #changes = [];
  #elements = new Map();
  #isQueued = false;
  /** Shown instead of the number of rows, while the table is not current. */
  #state = "";

  constructor(editor) {
    this.editor = editor;
    $("new-key").addEventListener("click", () => editor.create(this.#prefix));
    $("more").addEventListener("click", () => this.#showMore());
    $("search").addEventListener("input", () => this.#restart("Searching…", 250));
  }

  /** The watch starts before the first page is read, so no change is missed. */
  start(prefix = this.#prefix) {
    this.stop();
    const isOtherFolder = prefix !== this.#prefix;
    const losesFocus = document.activeElement.closest(isOtherFolder ? "#keys, #path" : "#path") !== null;
    if (isOtherFolder) this.#changes = [];
    this.#prefix = prefix;
    this.#drawPath();
    if (losesFocus) $("path").lastChild.focus({ preventScroll: true });
    this.#setState(this.#state || "Reading…");
    this.listing = new Listing(prefix, $("search").value);
    const failed = ({ data }) => (data ? this.#restart(errorText(JSON.parse(data).error), 2000) : this.#explainFailure());
    this.watch = new Watch(prefix, {
      error: failed, unavailable: failed, refused: failed,
      lost: () => this.#restart("Some changes were missed. Reading the keys again…", 1000),
      ready: () => this.#readMore(),
      message: ({ data }) => this.#handleChange(JSON.parse(data)),
    });
  }

  stop() {
    clearTimeout(this.timer);
    this.watch?.close();
    if (this.listing) this.listing.isClosed = true;
  }

  /** Removes what was read, because the next token may have other rights. */
  clear() {
    this.stop();
    this.#changes = [];
    this.listing?.rows.clear();
    for (const id of ["keys", "changes"]) $(id).replaceChildren();
  }

  #restart(state, delayMs) {
    this.stop();
    this.#setState(state);
    this.timer = setTimeout(() => this.start(), delayMs);
  }

  /** A browser does not tell why a watch was refused, so an ordinary read asks for the reason. */
  async #explainFailure() {
    const { listing } = this;
    this.watch.close();
    this.#setState(this.#state || "Reading…");
    const error = await getJson(`v1/keys?prefix=${inAddress(listing.prefix)}&limit=1`, { timeoutMs: 2000 }).then(() => null, (error) => error);
    if (listing.isClosed) return;
    if (error?.status === 403) {
      this.clear();
      this.#setState(error.message);
    } else {
      this.#restart("The keys can't be read. This page keeps trying.", 2000);
    }
  }

  async #readMore() {
    const { listing } = this;
    this.#setState("Reading…");
    try {
      await listing.readMore(() => listing.search && this.#setState("")); // a search shows what it has so far
      if (!listing.isClosed) this.#setState("");
    } catch (error) {
      if (!listing.isClosed) this.#restart(error.message, 2000);
    }
  }

  /** The button "More" disappears, so the focus waits on the last row, and then moves to the first new one. */
  async #showMore() {
    const lastRow = $("keys").lastChild, focus = (row) => row?.querySelector("button").focus({ preventScroll: true });
    focus(lastRow);
    await this.#readMore();
    if (lastRow?.contains(document.activeElement)) focus(lastRow.nextSibling);
  }

  async #handleChange(change) {
    this.listing.apply(change);
    const value = change.value === null ? null : preview(change.value);
    this.#changes = [{ key: change.key, value, time: new Date() }, ...this.#changes.slice(0, CHANGES_SHOWN - 1)];
    if (this.#isQueued) return;
    this.#isQueued = true;
    await sleep(200);
    await this.listing.removeEmptyFolders().catch(() => {}); // the watch reports an outage
    this.#isQueued = false;
    this.#draw();
  }

  #setState(state) {
    this.#state = state;
    this.#draw();
  }

  #drawPath() {
    const parts = ["", ...this.#prefix.match(/[^/]*\//g) ?? []];
    $("path").replaceChildren(...parts.map((part, place) => (
      html("a", { href: `#keys/${inAddress(parts.slice(0, place + 1).join(""))}` }, place ? readable(part) : "All keys"))));
  }

  #draw() {
    $("changes").replaceChildren(...this.#changes.map(({ key, value, time }) => html("li", {},
      html("time", { class: "hint" }, time.toISOString().slice(11, 19)), " ", html("code", {}, readable(bytesOf(key))),
      value === null ? html("span", { class: "failure" }, " deleted") : html("code", { class: "quiet" }, ` = ${value}`))));
    $("keys").classList.toggle("outdated", Boolean(this.#state));
    $("more").hidden = Boolean(this.#state) || !this.listing.hasMore || this.listing.isReading;
    setMessage($("keys-state"), this.#state || this.#count());
    if (this.#state) return;
    this.#elements = new Map([...this.listing.rows.keys()].sort().map((key) => [key, this.#rowElement(key)]));
    const hadFocus = $("keys").matches(":focus-within");
    setChildren($("keys"), [...this.#elements.values()]);
    if (hadFocus && !$("keys").matches(":focus-within")) $("path").lastChild.focus({ preventScroll: true });
    const digits = [...this.listing.rows.values()].map(({ revision = "" }) => String(revision).length);
    $("revision").style.setProperty("--digits", Math.max(0, ...digits));
  }

  #count() {
    const { rows, search, hasMore, keysRead } = this.listing, folders = [...rows.values()].filter((row) => row.isFolder).length;
    if (search) return `${this.listing.isReading ? "Searching… " : ""}${plural(rows.size, "key")} found${hasMore ? ` among the first ${keysRead.toLocaleString("en")}` : ""}.`;
    return `${folders ? `${plural(folders, "folder")}, ` : ""}${plural(rows.size - folders, "key")}${hasMore ? " so far" : ""}.`;
  }

  #rowElement(key) {
    const click = ({ detail }) => {
      if (detail > 1) return; // after the first click of a double click, another row is under the mouse
      if (element.row.isFolder) location.assign(`#keys/${inAddress(key)}`);
      else this.editor.open(key);
    };
    const element = this.#elements.get(key) ?? html("tr", { click }, html("td", {}, html("button")), html("td"), html("td", { class: "figure" }));
    const row = this.listing.rows.get(key), [name, value, revision] = element.children;
    if (row.isChanged && row !== element.row) element.animate({ background: ["#f0a81c55", "transparent"] }, 1500);
    Object.assign(element, { row, className: row.isFolder ? "folder" : "" });
    setText(name.firstChild, readable(key.slice(this.#prefix.length) || key));
    setText(value, row.value ?? "");
    setText(revision, String(row.revision ?? ""));
    return element;
  }
}
