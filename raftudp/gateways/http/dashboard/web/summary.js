// The top of the page: who leads, what is wrong, what to do. The title and icon of the tab too.

const ICON_COLOURS = { good: "seagreen", warning: "orange", error: "crimson" };

class Summary {
  constructor(controls) {
    this.controls = controls;
    $("remedy").addEventListener("click", () => controls.run(this.button.action, this.button.servers));
    $("copy").addEventListener("click", async () => {
      getSelection().selectAllChildren($("command"));
      try {
        await navigator.clipboard.writeText($("command").textContent);
        notify("The command is copied.");
      } catch {
        notify("The command is selected. Copy it with Ctrl+C."); // plain HTTP has no clipboard
      }
    });
  }

  update({ leader, severity, why, servers }) {
    const unexplained = severity === "good"
      ? { problem: "The cluster works." }
      : { problem: "The cluster has a problem.", step: "To see the reason, sign in with a token that has the right 'why'." };
    this.#show(severity, why ?? unexplained);
    if (leader) this.#showLeader(leader.name, `term ${leader.term}`, `${leader.name} leads`);
    else if (servers.some((server) => server.role !== "no answer")) this.#showLeader("No leader", "no reads, no writes");
    else this.#showLeader("Unknown", "no server answers");
  }

  /** The gateway gave no view, so the last one must not look current. */
  showFailure(error) {
    const step = error.status
      ? "If this lasts, sign out, and sign in with the administrator's token. It works without a quorum."
      : "Check that raftudp up, raftudp http or kubectl port-forward still runs. This page keeps trying.";
    this.#show("error", { problem: error.message, step });
    this.#showLeader("Unknown", "the page is out of date");
  }

  #showLeader(name, detail, title = name) {
    setText($("leader"), name);
    setText($("term"), detail);
    $("leader").classList.toggle("long", name.length > 10);
    document.title = `${title} · raftudp`;
  }

  #show(severity, { problem, step = "", command = null, note = "", button = null }) {
    if (!$("summary").classList.contains(severity)) {
      const icon = svg("svg", { viewBox: "-8 -8 16 16" }, svg("circle", { r: 6, fill: ICON_COLOURS[severity] }));
      $("icon").href = `data:image/svg+xml,${encodeURIComponent(new XMLSerializer().serializeToString(icon))}`;
      $("summary").className = `panel ${severity}`;
    }
    const label = button ? actionLabel(button.action, button.servers) : "";
    this.button = this.controls.hasButtons ? button : null;
    if (button && !this.button) step += ` Ask the administrator: ${label}.`;
    setText($("problem-heading"), severity === "good" ? "State" : "What is wrong");
    setMessage($("problem"), problem);
    setMessage($("step"), severity === "good" && !step ? "Nothing." : step);
    setText($("remedy"), label);
    setText($("command"), command ?? "");
    setMessage($("note"), note);
    if (!this.button && document.activeElement === $("remedy")) $("summary").focus({ preventScroll: true });
    $("remedy").hidden = !this.button;
    setDisabled($("remedy"), this.controls.isBusy);
    $("command-box").hidden = !command;
    $("note-box").hidden = !note;
  }
}
