// Signs in, connects the parts of the live page, and keeps them current.

const CLUSTER_INTERVAL_MS = 300, LOCKS_INTERVAL_MS = 1000, HIDDEN_INTERVAL_MS = 5000;

class LivePage {
  #view = null;
  /** Null while nobody is signed in. */
  session = null;

  constructor() {
    this.controls = new Controls(() => this.#draw());
    this.summary = new Summary(this.controls);
    this.lanes = new Lanes(this.controls);
    this.lessons = new Lessons(this.controls, this.lanes);
    this.editor = new KeyEditor(this.controls);
    this.keys = new Keys(this.editor);
    projectorSwitch($("projector"));
    $("sign-out").addEventListener("click", () => request("DELETE", "v1/session").then(() => location.reload(), (error) => notifyError(error)));
    window.addEventListener("resize", () => this.#draw());
    window.addEventListener("hashchange", () => this.#showTab());
    window.addEventListener("unauthorized", () => this.#end());
    // Hidden pages leave their connections to the others.
    document.addEventListener("visibilitychange", () => this.#showTab());
  }

  start(session) {
    this.session = session;
    this.seesCluster = session.rights.includes("status");
    this.seesKeys = session.read.length + session.write.length > 0 || !this.seesCluster;
    this.#view = null;
    this.controls.forbid();
    this.keys.clear();
    document.title = "raftudp";
    $("sign-in").reset();
    $("sign-in").hidden = true;
    $("signed-in").hidden = false;
    $("summary").hidden = $("cluster-link").hidden = !this.seesCluster;
    $("keys-link").hidden = !this.seesKeys;
    $("allow").hidden = $("new-key").hidden = !session.write.length;
    setText($("identity"), session.name);
    this.#showTab();
    this.editor.resume(session);
    if (this.seesCluster) this.#repeat(() => this.#updateCluster(), CLUSTER_INTERVAL_MS);
    this.#repeat(() => $("keys-tab").hidden || updateLocks(session), LOCKS_INTERVAL_MS);
  }

  #end() {
    if (this.session === null) return;
    this.session = null;
    this.keys.stop();
    $("question").close();
    this.editor.suspend();
    showSignIn("Your session has ended. Sign in again.");
  }

  async #repeat(update, intervalMs) {
    const { session } = this;
    while (this.session === session) {
      await update();
      const wakeAt = performance.now() + HIDDEN_INTERVAL_MS;
      do await sleep(intervalMs); while (document.hidden && performance.now() < wakeAt);
    }
  }

  #showTab() {
    if (this.session === null) return;
    const address = location.hash.match(/^#keys\/?(.*)/), showsKeys = this.seesKeys && (address !== null || !this.seesCluster);
    $("cluster-tab").hidden = showsKeys;
    $("keys-tab").hidden = !showsKeys;
    $("cluster-link").setAttribute("aria-current", !showsKeys);
    $("keys-link").setAttribute("aria-current", showsKeys);
    this.keys.stop();
    if (!this.session.read.length) setText($("keys-state"), "To see keys, you need the right 'read'. Ask the administrator.");
    else if (showsKeys && !document.hidden) this.keys.start(fromAddress(address?.[1] ?? ""));
    this.#draw();
  }

  async #updateCluster() {
    try {
      this.#view = await getJson("page/cluster", { timeoutMs: 15_000 });
    } catch (error) {
      this.#view = null;
      if (this.session !== null) this.summary.showFailure(error);
    }
    $("cluster-tab").classList.toggle("outdated", this.#view === null);
    this.#draw();
  }

  #draw() {
    const view = this.#view;
    if (view === null || this.session === null) return;
    const { cluster } = view;
    const facts = [cluster && `cluster ${cluster.id.slice(0, 8)}`, cluster?.epoch > 1 && `recovery epoch ${cluster.epoch}`, this.session.name];
    setText($("identity"), facts.filter(Boolean).join(" · "));
    this.controls.hasButtons = view.faults !== null && this.session.administrator;
    for (const part of [this.summary, this.lanes, this.lessons]) part.update(view);
  }
}

function showSignIn(message) {
  document.title = "Sign in · raftudp";
  $("signed-in").hidden = true;
  $("sign-in").hidden = false;
  setMessage($("sign-in-error"), message);
  $("token").focus();
}

const codeInAddress = () => location.hash.match(/^#code=(.*)/)?.[1];

let livePage;

/** Shows the page, or else the sign-in. */
async function enter() {
  const code = codeInAddress();
  let refusal = "";
  if (code) {
    history.replaceState(null, "", location.pathname);
    // A link that was used before still opens the page in a browser that is signed in.
    await postJson("v1/session", { code }).catch((error) => { refusal = error.message; });
  }
  await getJson("v1/session").then(
    (session) => (livePage ??= new LivePage()).start(session),
    (error) => showSignIn(refusal || (error.status === 401 ? "" : error.message)));
}

function authorization() {
  if (!$("by-password").open) return `Bearer ${$("token").value.trim()}`;
  const pair = new TextEncoder().encode(`${$("user").value.trim()}:${$("password").value}`);
  return `Basic ${btoa(String.fromCharCode(...pair))}`;
}

$("by-password").addEventListener("toggle", () => { $("token").disabled = $("by-password").open; });
$("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  postJson("v1/session", {}, { Authorization: authorization() })
    .then(enter, (error) => showSignIn(error.message));
});
window.addEventListener("hashchange", () => codeInAddress() && enter());
enter();
