// The switch "Allow changes", and the actions of the buttons under `raftudp up`.

const EXAMPLE_KEY = "raftudp-demo/last-write";
const ACTIONS = {
  kill: { label: "Kill", help: "End the process, as kill -9 does" },
  start: { label: "Start", help: "Start the process again" },
  pause: { label: "Pause", help: "Suspend the process, as on an overloaded machine" },
  resume: { label: "Resume", help: "Let the process continue" },
  cut_off: { label: "Cut off", help: "Drop all messages between this server and the others" },
  heal: { label: "Heal", help: "Connect this server again" },
  wipe: {
    label: "Wipe", help: "Delete the data of this server, and start it again",
    warning: "A wiped server starts again without its data. If no majority has the data then, the cluster stops, and writes can be lost.",
  },
  recover: { label: "Recover from", warning: "The cluster continues with the data of this server. Writes that it did not receive are lost, acknowledged writes too." },
  init: { label: "Create a new cluster", warning: "The new cluster is empty. It replaces the one that was lost." },
};
const listed = (names) => new Intl.ListFormat("en-GB").format(names);
const actionLabel = (action, servers) => `${ACTIONS[action].label} ${listed(servers)}`.trim();

class Controls {
  isAllowed = false;
  isBusy = false;
  isWriting = false;
  committedWrites = 0;
  /** Whether this user has the buttons for servers. */
  hasButtons = false;

  constructor(onChange) {
    this.onChange = onChange;
    $("allow").addEventListener("click", () => this.#setAllowed(!this.isAllowed));
    // A button keeps the focus. So a key that is held down would kill and start a server in turns.
    document.addEventListener("keydown", (event) => {
      if (event.repeat && event.key === "Enter" && event.target.matches("button")) event.preventDefault();
    });
  }

  #setAllowed(isAllowed) {
    this.isAllowed = isAllowed;
    $("allow").setAttribute("aria-pressed", isAllowed);
    this.onChange();
  }

  forbid() {
    this.#setAllowed(false);
  }

  /** Resolves to whether changes are allowed. Asks if the switch is off. */
  async allow() {
    if (!this.isAllowed) this.#setAllowed(await confirmed("Allow changes", "So far this page only reads. Its buttons act on the real servers and their data."));
    return this.isAllowed;
  }

  /** `writes`: a write follows at once, before the servers notice the action. */
  async run(action, servers, writes = false) {
    const { warning } = ACTIONS[action];
    if (!await this.allow() || (warning && !await confirmed(actionLabel(action, servers), warning))) return;
    notify("");
    this.#setBusy(true);
    try {
      await postJson("page/actions", { action, servers });
      if (writes) this.write();
    } catch (error) {
      notifyError(error);
    } finally {
      this.#setBusy(false);
    }
  }

  #setBusy(isBusy) {
    this.isBusy = isBusy;
    this.onChange();
  }

  /** The other buttons work while a write waits, so that the user can bring a majority back. */
  async write() {
    if (!await this.allow()) return;
    const answer = request("PUT", `v1/keys/${EXAMPLE_KEY}`, { body: new Date().toISOString() });
    notify("The write waits for a majority.", "warning");
    this.isWriting = true;
    this.onChange();
    try {
      const { revision } = await (await answer).json();
      this.committedWrites += 1;
      notify(`The write is committed, and has the revision ${revision}.`);
    } catch (error) {
      notifyError(error);
    } finally {
      this.isWriting = false;
      this.onChange();
    }
  }
}
