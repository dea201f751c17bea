// Shows one key, and changes it only if nobody else has changed it meanwhile.

/** Locks, tokens and the like. A lock that was saved here would never expire. */
const SYSTEM_PREFIX = "raftudp/";

function timeLeft(seconds) {
  const [size, unit] = [[86400, "day"], [3600, "hour"], [60, "minute"]].find(([length]) => seconds >= 2 * length) ?? [1, "second"];
  return plural(Math.round(seconds / size), unit);
}

class KeyEditor {
  constructor(session, controls) {
    this.writable = session.write.map(bytesOf);
    this.controls = controls;
    $("editor-close").addEventListener("click", () => this.#close());
    // A browser lets a page refuse only one `cancel` in a row, but each key.
    document.addEventListener("keydown", (event) => event.key === "Escape" && !$("question").open && this.#cancel(event));
    $("editor").addEventListener("cancel", (event) => this.#cancel(event));
    window.addEventListener("beforeunload", (event) => this.#isChanged() && event.preventDefault());
    $("editor-form").addEventListener("input", () => { $("editor-save").disabled = !this.#isChanged(); });
    $("editor-form").addEventListener("submit", (event) => {
      event.preventDefault();
      if (!$("editor-save").hidden) this.#send("PUT", $("editor-value").value.replaceAll("\n", this.lineEnd), "The key is saved.");
    });
    $("editor-delete").addEventListener("click", async () => {
      if (await confirmed("Delete the key", `${readable(this.key)} can't be restored without a backup.`)) this.#send("DELETE", null, "The key is deleted.");
    });
  }

  #typed() {
    return JSON.stringify([$("editor-key").value, $("editor-value").value]);
  }

  #isChanged() {
    return $("editor").open && this.#typed() !== this.original;
  }

  #cancel(event) {
    if (!$("editor").open) return;
    event.preventDefault();
    this.#close();
  }

  async #close() {
    if (!this.#isChanged() || await confirmed("Discard the changes", "What you have typed is not saved.")) $("editor").close();
  }

  async create(prefix) {
    if (!await this.controls.allow()) return;
    Object.assign(this, { key: null, lease: null, condition: { "If-None-Match": "*" }, lineEnd: "\n" });
    this.#show(textOf(prefix) ?? "", "", "", { canSave: true, canDelete: false });
  }

  /** The seconds that are left of the key's time to live; null if it has none. */
  static async #timeToLive(key) {
    return (await getJson(`page/time-to-live?key=${inAddress(key)}`)).ttl_s;
  }

  /** The parameter with which a write keeps the key's lease or time to live. */
  async #lifetimeParameter() {
    if (this.lease) return "&keep_lease";
    // Time has passed since the key was opened, and its owner may have renewed it.
    const seconds = this.key === null ? null : await KeyEditor.#timeToLive(this.key);
    return seconds === null ? "" : `&ttl=${seconds}`;
  }

  async open(key) {
    let response, bytes, lease, seconds;
    try {
      response = await request("GET", `v1/keys?key=${inAddress(key)}`);
      bytes = fromBuffer(await response.arrayBuffer());
      lease = response.headers.get("Raftudp-Lease");
      seconds = lease ? (await getJson(`v1/leases/${lease}`)).left_s : await KeyEditor.#timeToLive(key);
    } catch (error) {
      notify(error.message, "error");
      return;
    }
    // A text area turns every line end into \n, so only one kind can be restored.
    const text = textOf(bytes), [lineEnd = "\n", otherLineEnd] = new Set(bytes.match(/\r\n|\r|\n/g));
    const isOfSystem = key.startsWith(SYSTEM_PREFIX), hasRight = !isOfSystem && this.writable.some((prefix) => key.startsWith(prefix));
    const obstacle = (isOfSystem && "This key belongs to raftudp, and is read-only here.")
      || (!hasRight && "Your token can't change this key.")
      || (!this.controls.isAllowed && "To edit it, turn on “Allow changes”.")
      || (text === null && "It is not text, and can't be edited here.")
      || (otherLineEnd && "It has mixed line ends, and can't be edited here.");
    Object.assign(this, { key, lease, condition: { "If-Match": response.headers.get("ETag") }, lineEnd });
    const life = seconds === null ? "No time to live." : `${lease ? `Lease ${lease}` : "Time to live"}: ${timeLeft(seconds)} left.${obstacle ? "" : " Saving keeps it."}`;
    this.#show(readable(key), text ?? readable(bytes), `${plural(bytes.length, "byte")}. ${life} ${obstacle || ""}`,
      { canSave: !obstacle, canDelete: hasRight && this.controls.isAllowed });
  }

  #show(key, value, hint, { canSave, canDelete }) {
    Object.assign($("editor-key"), { value: key, readOnly: this.key !== null });
    Object.assign($("editor-value"), { value, readOnly: !canSave });
    setText($("editor-hint"), hint);
    setText($("editor-error"), "");
    this.original = this.#typed();
    Object.assign($("editor-save"), { hidden: !canSave, disabled: true });
    $("editor-delete").hidden = !canDelete;
    $("editor").showModal();
  }

  async #send(method, body, success) {
    const conflict = this.key === null
      ? "This key exists already. Choose another name."
      : "Someone else has changed this key, so your change was not made. Copy your text, and open the key again.";
    $("editor-save").disabled = true;
    try {
      const key = this.key ?? bytesOf($("editor-key").value);
      if (key.startsWith(SYSTEM_PREFIX)) throw new Error(`Keys that begin with ${SYSTEM_PREFIX} belong to raftudp. Choose another name.`);
      const lifetime = method === "PUT" ? await this.#lifetimeParameter() : "";
      await request(method, `v1/keys?key=${inAddress(key)}${lifetime}`, { body, headers: this.condition });
      $("editor").close();
      notify(success);
    } catch (error) {
      setText($("editor-error"), error.status === 412 ? conflict : error.message);
      if (!$("editor").open) notify($("editor-error").textContent, "error");
    }
    $("editor-save").disabled = !this.#isChanged();
  }
}
