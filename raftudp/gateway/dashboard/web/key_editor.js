// Shows one key, and changes it only if nobody else has changed it meanwhile.

class KeyEditor {
  constructor(session, controls) {
    this.writable = session.write.map(bytesOf);
    this.controls = controls;
    $("editor-close").addEventListener("click", () => $("editor").close());
    $("editor-form").addEventListener("submit", (event) => {
      event.preventDefault();
      if (!$("editor-save").hidden) this.#send("PUT", $("editor-value").value.replaceAll("\n", this.lineEnd), "The key is saved.");
    });
    $("editor-delete").addEventListener("click", async () => {
      if (await confirmed("Delete the key", `${readable(this.key)} can't be restored without a backup.`)) this.#send("DELETE", null, "The key is deleted.");
    });
  }

  async create(prefix) {
    if (!await this.controls.allow()) return;
    Object.assign(this, { key: null, condition: { "If-None-Match": "*" }, lineEnd: "\n" });
    this.#show(textOf(prefix) ?? "", "", "", { canSave: true, canDelete: false });
  }

  async open(key) {
    let response, bytes;
    try {
      response = await request("GET", `v1/keys?key=${inAddress(key)}`);
      bytes = fromBuffer(await response.arrayBuffer());
    } catch (error) {
      notify(error.message, "error");
      return;
    }
    // A text area turns every line end into \n, so only one kind can be restored.
    const text = textOf(bytes), [lineEnd = "\n", otherLineEnd] = new Set(bytes.match(/\r\n|\r|\n/g));
    const hasRight = this.writable.some((prefix) => key.startsWith(prefix));
    const obstacle = (!hasRight && "Your token can't change this key.")
      || (!this.controls.isAllowed && "To edit it, turn on “Allow changes”.")
      || (text === null && "It is not text, and can't be edited here.")
      || (otherLineEnd && "It has mixed line ends, and can't be edited here.");
    Object.assign(this, { key, condition: { "If-Match": response.headers.get("ETag") }, lineEnd });
    this.#show(readable(key), text ?? readable(bytes), `${plural(bytes.length, "byte")}. ${obstacle || "Saving removes a time to live."}`,
      { canSave: !obstacle, canDelete: hasRight && this.controls.isAllowed });
  }

  #show(key, value, hint, { canSave, canDelete }) {
    Object.assign($("editor-key"), { value: key, readOnly: this.key !== null });
    Object.assign($("editor-value"), { value, readOnly: !canSave });
    setText($("editor-hint"), hint);
    setText($("editor-error"), "");
    $("editor-save").hidden = !canSave;
    $("editor-delete").hidden = !canDelete;
    $("editor").showModal();
  }

  async #send(method, body, success) {
    const conflict = this.key === null
      ? "This key exists already. Choose another name."
      : "Someone else has changed this key, so your change was not made. Copy your text, and open the key again.";
    $("editor-save").disabled = true;
    try {
      await request(method, `v1/keys?key=${inAddress(this.key ?? bytesOf($("editor-key").value))}`, { body, headers: this.condition });
      $("editor").close();
      notify(success);
    } catch (error) {
      setText($("editor-error"), error.status === 412 ? conflict : error.message);
      if (!$("editor").open) notify($("editor-error").textContent, "error");
    }
    $("editor-save").disabled = false;
  }
}
