// Shows one key, and changes it only if nobody else has changed it meanwhile.
// Closing the editor keeps a changed text, because the page behind it may be needed to save it.

/** Locks, tokens and the like. A lock that was saved here would never expire. */
const SYSTEM_PREFIX = "raftudp/";
/** A key that opens within this time needs no message. */
const SLOW_READ_MS = 500;
const IF_ABSENT = { "If-None-Match": "*" };
const READ_WAITS = "The read waits for a majority.";
const TEXT_IS_KEPT = "Your text is kept, but not saved. To return to it, press “Continue editing”.";
const SEE_PAGE = "To see what to do, close this editor. It keeps your text.";

function timeLeft(seconds) {
  const [size, unit] = [[86400, "day"], [3600, "hour"], [60, "minute"]].find(([length]) => seconds >= 2 * length) ?? [1, "second"];
  return plural(Math.round(seconds / size), unit);
}

class KeyEditor {
  /**
   * The key in the editor, or null: {key, lease, condition, lineEnd, canSave, canDelete, hint, original, isSending, unanswered, conflict}.
   * `conflict` is null, or the change of someone else that a save would replace: {value, question}. `value` is null after a deletion.
   * `unanswered` has the saves that may have been made, each as {key, body}.
   * `key` is null for a new one. A request keeps its own object, because the user may open another key before the answer comes.
   */
  #edit = null;
  /** Counts the requests to open a key. Only the latest one gets the editor. */
  #openings = 0;
  /** The name of the latest session, also after its end. */
  #userName = null;

  constructor(controls) {
    this.controls = controls;
    $("editor-close").addEventListener("click", () => $("editor").close());
    $("editor-discard").addEventListener("click", async () => await this.#mayDiscard() && this.#end());
    $("editor").addEventListener("close", () => this.#handleClose());
    $("draft").addEventListener("click", () => this.#showDialog());
    window.addEventListener("beforeunload", (event) => this.#isChanged() && event.preventDefault());
    $("editor-form").addEventListener("input", () => this.#updateFields());
    $("editor-form").addEventListener("submit", async (event) => {
      event.preventDefault();
      const edit = this.#edit;
      if (!edit.canSave || !await controls.allow()) return;
      if (edit.conflict && !await confirmed(...edit.conflict.question)) return;
      this.#send(edit, "PUT", $("editor-value").value.replaceAll("\n", edit.lineEnd));
    });
    $("editor-delete").addEventListener("click", async () => {
      const edit = this.#edit;
      if (!await controls.allow()) return;
      if (await confirmed("Delete the key", `${readable(edit.key)} can't be restored without a backup.`)) this.#send(edit, "DELETE", null);
    });
  }

  /** Makes room for the sign-in, and keeps what the user has typed. */
  suspend() {
    this.session = null;
    this.#openings += 1;
    if (!this.#isChanged()) this.#edit = null;
    $("editor").close();
  }

  /** Continues with the rights of a new session. Another user gets the editor's text only with the right to read its key. */
  resume(session) {
    const key = this.#edit?.key ?? bytesOf($("editor-key").value);
    const mayRead = session.read.some((prefix) => key.startsWith(bytesOf(prefix)));
    if (session.name !== this.#userName && !mayRead) {
      this.#edit = null;
      $("editor-key").value = $("editor-value").value = $("editor-theirs").value = "";
      setText($("editor-hint"), "");
    }

    this.#userName = session.name;
    this.session = session;
    $("draft").hidden = true;
    if (this.#edit) this.#showDialog();
  }

  #typed() {
    return JSON.stringify([$("editor-key").value, $("editor-value").value]);
  }

  #isChanged() {
    return this.#edit !== null && this.#typed() !== this.#edit.original;
  }

  #handleClose() {
    if (this.session === null || $("editor").open) return;
    if (!this.#isChanged()) {
      this.#end();
      return;
    }
    $("draft").hidden = false;
    notify(TEXT_IS_KEPT);
  }

  /** Resolves to whether the editor has no changed text, or the user gives it up. */
  async #mayDiscard() {
    if (!this.#isChanged()) return true;
    const consequence = this.#edit.isSending
      ? "is being sent, and may still be saved. If that fails, it is lost"
      : "is not saved";
    return confirmed("Discard the changes", `Your text for ${$("editor-key").value || "the new key"} ${consequence}.`);
  }

  #end() {
    this.#edit = null;
    $("editor").close();
    $("draft").hidden = true;

    // The focus returns to the button that opened the editor, which may be gone.
    const focused = document.activeElement;
    if (focused === document.body || !focused.checkVisibility()) $("keys-link").focus({ preventScroll: true });
  }

  async create(prefix) {
    this.#openings += 1;
    if (!await this.controls.allow() || !await this.#mayDiscard()) return;
    const edit = { key: null, lease: null, condition: IF_ABSENT, lineEnd: "\n", canSave: true, canDelete: false };
    this.#show(edit, textOf(prefix) ?? "", "", "");
  }

  /** The seconds that are left of the key's time to live; null if it has none. */
  static async #timeToLive(key) {
    return (await getJson(`page/time-to-live?key=${inAddress(key)}`)).ttl_s;
  }

  /** The parameter with which a write keeps the key's lease or time to live. */
  static async #lifetimeParameter({ key, lease }) {
    if (lease) return "&keep_lease";
    // Time has passed since the key was opened, and its owner may have renewed it.
    const seconds = key === null ? null : await KeyEditor.#timeToLive(key);
    return seconds === null ? "" : `&ttl=${seconds}`;
  }

  async open(key) {
    if (key === this.#edit?.key) {
      this.#showDialog();
      return;
    }
    const opening = ++this.#openings;
    if (!await this.#mayDiscard()) return;
    const timer = setTimeout(() => notify(READ_WAITS, "warning"), SLOW_READ_MS);
    let response, bytes, lease, seconds;
    try {
      response = await request("GET", `v1/keys?key=${inAddress(key)}`);
      bytes = fromBuffer(await response.arrayBuffer());
      lease = response.headers.get("Raftudp-Lease");
      seconds = lease ? (await getJson(`v1/leases/${lease}`)).left_s : await KeyEditor.#timeToLive(key);
    } catch (error) {
      notifyError(error);
      return;
    } finally {
      clearTimeout(timer);
      if ($("notice-text").textContent === READ_WAITS) notify("");
    }
    if (opening !== this.#openings) return;
    // A text area turns every line end into \n, so only one kind can be restored.
    const text = textOf(bytes), [lineEnd = "\n", otherLineEnd] = new Set(bytes.match(/\r\n|\r|\n/g));
    const isOfSystem = key.startsWith(SYSTEM_PREFIX), hasRight = !isOfSystem && this.session.write.some((prefix) => key.startsWith(bytesOf(prefix)));
    const obstacle = (isOfSystem && "This key belongs to raftudp, and is read-only here.")
      || (!hasRight && "To change it, you need the right 'write' for this key. Ask the administrator.")
      || (text === null && "It is not text, and can't be edited here.")
      || (otherLineEnd && "It has mixed line ends, and can't be edited here.");
    const condition = { "If-Match": response.headers.get("ETag") };
    const edit = { key, lease, condition, lineEnd, canSave: !obstacle, canDelete: hasRight };
    const life = seconds === null ? "No time to live." : `${lease ? `Lease ${lease}` : "Time to live"}: ${timeLeft(seconds)} left.${obstacle ? "" : " Saving keeps it."}`;
    this.#show(edit, readable(key), text ?? readable(bytes), `${plural(bytes.length, "byte")}. ${life} ${obstacle || ""}`);
  }

  #show(edit, key, value, hint) {
    $("editor-key").value = key;
    $("editor-value").value = value;
    this.#edit = { ...edit, hint, original: this.#typed(), isSending: false, unanswered: [], conflict: null };
    $("draft").hidden = true;
    this.#showDialog();
  }

  #showDialog() {
    this.#openings += 1;
    if ($("notice-text").textContent === TEXT_IS_KEPT) notify("");
    setText($("editor-error"), "");
    this.#updateFields();
    $("editor").showModal();
  }

  /** Nothing can be typed during a request, because its success closes the editor. */
  #updateFields() {
    const { key, canSave, canDelete, hint, isSending, conflict } = this.#edit;
    $("editor-key").readOnly = key !== null || isSending;
    $("editor-value").readOnly = !canSave || isSending;
    $("editor-theirs").value = conflict?.value ?? "";
    $("editor-theirs-box").hidden = conflict === null || conflict.value === null;
    setText($("editor-hint"), hint);

    $("editor-save").hidden = !canSave;
    $("editor-delete").hidden = !canDelete;
    $("editor-discard").hidden = !this.#isChanged();
    setDisabled($("editor-save"), isSending || !this.#isChanged());
    setDisabled($("editor-delete"), isSending);
    setText($("editor-progress"), isSending ? "The change waits for a majority." : "");
  }

  async #send(edit, method, body) {
    const key = edit.key ?? bytesOf($("editor-key").value);
    edit.isSending = true;
    setText($("editor-error"), "");
    this.#updateFields();
    try {
      if (key.startsWith(SYSTEM_PREFIX)) throw new Error(`Keys that begin with ${SYSTEM_PREFIX} belong to raftudp. Choose another name.`);
      const result = await KeyEditor.#change(edit, method, key, body);
      if (edit === this.#edit) this.#end();
      notify(`The key ${readable(key)} ${result}.`);
    } catch (error) {
      if (edit === this.#edit && $("editor").open) setMessage($("editor-error"), error.message.replace(SEE_SUMMARY, SEE_PAGE));
      else notifyError(error, `${readable(key)}: `);
    }
    edit.isSending = false;
    if (edit === this.#edit) this.#updateFields();
  }

  /** Resolves to the words for the result. `body` is null for a deletion. */
  static async #change(edit, method, key, body) {
    const lifetime = method === "PUT" ? await KeyEditor.#lifetimeParameter(edit) : "";
    try {
      await request(method, `v1/keys?key=${inAddress(key)}${lifetime}`, { body, headers: edit.condition });
      return method === "PUT" ? "is saved" : "is deleted";
    } catch (error) {
      if ([404, 412].includes(error.status)) return KeyEditor.#explainConflict(edit, key, body);
      if (!error.status || error.status >= 500) edit.unanswered.push({ key, body });
      throw error;
    }
  }

  /**
   * The key is not as it was opened. Resolves if it is as the user wants it. Else it throws the reason,
   * and makes the key's present state the condition of the next change.
   */
  static async #explainConflict(edit, key, body) {
    const response = await request("GET", `v1/keys?key=${inAddress(key)}`).catch((error) => {
      if (error.status !== 404) throw new Error(`The key has changed, so this change was not made. ${error.message}`);
    });
    if (!response && body === null) return "is already deleted";
    if (!response) {
      const question = ["Create the key again", "It was deleted or has expired. The new key has no lease and no time to live."];
      const hint = "Saving creates the key again.";
      Object.assign(edit, { lease: null, condition: IF_ABSENT, canDelete: false, conflict: { value: null, question }, hint });
      throw new Error("This key was deleted or has expired, so your change was not made.");
    }

    const bytes = fromBuffer(await response.arrayBuffer()), text = textOf(bytes);
    const holds = (change) => change.key === key && change.body !== null && change.body === text;
    if (holds({ key, body })) return "already has this text";

    const { headers } = response;
    const present = { key, lease: headers.get("Raftudp-Lease"), condition: { "If-Match": headers.get("ETag") }, canDelete: true };
    if (edit.unanswered.some(holds)) {
      Object.assign(edit, present, { original: null, conflict: null, hint: "" });
      throw new Error("Your earlier save was made, but this change was not. To make it, press the button again.");
    }
    if (edit.key === null) throw new Error("This key exists already. Choose another name.");

    const question = ["Replace the other change", "Your text replaces the value that someone else has written."];
    const hint = "Saving replaces the present value, and keeps its lease or time to live.";
    Object.assign(edit, present, { conflict: { value: text ?? readable(bytes), question }, hint });
    throw new Error("Someone else has changed this key, so your change was not made.");
  }
}
