// Three lessons on the real cluster. Each step waits until the servers show what its text says.

const isHealthy = (view) => view.leader !== null && Object.values(view.faults).every((names) => !names.length)
  && view.servers.every(({ role, term }) => ["leader", "follower"].includes(role) && term === view.leader.term);
const hasOtherLeader = (view, first) => view.leader !== null && view.leader.name !== first;
const othersOf = (view, first) => view.servers.map(({ name }) => name).filter((name) => name !== first);

/**
 * A step is a function of the view and of `first`, the leader at the start of the lesson.
 * `ready`: its condition. `action`, `servers`: its button. `writes`: a write follows at once.
 */
const LESSONS = [
  {
    title: "An election",
    summary: "The leader fails, and the others choose a new one.",
    steps: [
      (view, first) => ({
        ready: isHealthy(view), action: "kill", servers: [first],
        text: `${first} leads, and sends heartbeats to the followers. What happens when they stop?`,
      }),
      (view, first) => ({
        ready: hasOtherLeader(view, first), action: "start", servers: [first],
        text: `${view.leader?.name} heard no leader, and asked for votes in a new term. A majority voted for it: the green arrow is a vote.`,
      }),
      (view, first) => ({
        ready: isHealthy(view),
        text: `${first} is back as a follower. The new leader sent it the entries that it lacked.`,
      }),
    ],
  },
  {
    title: "A minority can't commit",
    summary: "A leader that is cut off gets a write.",
    steps: [
      (view, first) => ({
        ready: isHealthy(view), writes: true,
        text: `${first} leads. It commits a write when a majority has it in the log.`,
      }),
      (view, first) => ({
        ready: isHealthy(view), action: "cut_off", servers: [first], writes: true,
        text: `All logs have grown. Now ${first} loses its connections, and gets a write before it notices.`,
      }),
      (view, first) => {
        const { log } = view.servers.find(({ name }) => name === first);
        const fate = log && log.first + log.entries.length - 1 > log.commit
          ? "can't commit alone: its entry stays dashed" : "stepped down before a write arrived";
        return {
          ready: hasOtherLeader(view, first), action: "heal", servers: [first],
          text: `${first} ${fate}. The majority elected ${view.leader?.name}, which commits the writes of clients.`,
        };
      },
      (view, first) => ({
        ready: isHealthy(view),
        text: `${first} replaced what it had not committed by the entries of the new leader. All logs agree.`,
      }),
    ],
  },
  {
    title: "A lost quorum",
    summary: "A majority loses its data, and you recover.",
    steps: [
      (view, first) => ({
        ready: isHealthy(view), action: "wipe", servers: othersOf(view, first),
        text: "Raft is safe while a majority keeps its data. What happens when a majority loses it?",
      }),
      (view, first) => ({
        ready: view.why.button?.action === "recover", action: "recover", servers: [first],
        text: `Empty servers can't vote, and ${first} can't know whether it has all writes. So the cluster stops until a person decides.`,
      }),
      (view, first) => ({
        ready: isHealthy(view),
        text: `The cluster continues with the data of ${first}. The others copied its log, and vote again.`,
      }),
    ],
  },
];

class Lessons {
  #lesson = null;
  #number = 0;

  constructor(controls, lanes) {
    this.controls = controls;
    this.lanes = lanes;
    controls.onDone = (label) => this.#handleDone(label);
    $("lesson-list").append(...LESSONS.map((lesson) => (
      html("button", { click: () => this.#open(lesson) }, html("b", {}, lesson.title), html("span", { class: "hint" }, lesson.summary)))));
    $("lesson-close").addEventListener("click", () => this.#open(null));
    $("lesson-next").addEventListener("click", () => this.#next());
  }

  #open(lesson) {
    this.#lesson = lesson;
    this.#number = 0;
    this.expected = null;
    this.lanes.follow();
    this.update(this.view);
  }

  update(view) {
    this.view = view;
    $("lessons").hidden = !this.controls.hasButtons || view.servers.length < 3;
    $("lesson-menu").hidden = this.#lesson !== null;
    $("lesson").hidden = this.#lesson === null;
    $("lesson-next").disabled = this.controls.isBusy || this.controls.isWriting;
    if (this.#lesson === null || (this.controls.isBusy && this.expected) || $("lessons").hidden) return;
    const { title, steps } = this.#lesson;
    // The leader may miss one answer while the user confirms the first action.
    if (this.#number === 0) this.first = view.leader?.name ?? this.first ?? "";
    const { ready, text, action, servers, writes } = this.step = steps[this.#number](view, this.first);
    setText($("lesson-title"), `${title} · ${this.#number + 1} of ${steps.length}`);
    setText($("lesson-text"), ready ? text : this.#number ? "Waiting for the servers…" : "This lesson needs all servers. First see “What to do” above.");
    this.expected = action ? actionLabel(action, servers) : writes ? "Write" : null;
    setText($("lesson-next"), `${this.expected ?? ""}${action && writes ? " and write" : ""}`);
    $("lesson-next").hidden = !ready || !this.expected;
  }

  #next() {
    const { action, servers, writes } = this.step;
    if (action) this.controls.run(action, servers, writes);
    else this.controls.write();
  }

  /** The same button elsewhere on the page continues the lesson too. */
  #handleDone(label) {
    if (this.#lesson === null || label !== this.expected) return;
    this.#number += 1;
    this.expected = null;
    this.lanes.follow();
    this.lanes.keptFrom = this.lanes.chart.end - 10e6;
  }
}
