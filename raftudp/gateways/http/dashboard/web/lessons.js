// Three lessons on the real cluster. A lesson follows the state of the servers, whoever changes it.

const serverOf = (view, wanted) => view.servers.find(({ name }) => name === wanted);
const othersOf = (view, first) => view.servers.map(({ name }) => name).filter((name) => name !== first);
const isHealthy = (view) => view.leader !== null && Object.values(view.faults).every((names) => !names.length)
  && view.servers.every(({ role, term }) => ["leader", "follower"].includes(role) && term === view.leader.term);
const hasNewLeader = (view, { term }) => view.leader !== null && view.leader.term > term;
const isUnchanged = (view, { term }) => isHealthy(view) && view.leader.term === term;
/** The action that brings a server back; undefined if it has no fault. */
const remedyFor = (view, name) => BUTTONS.find(([, fault]) => view.faults[fault]?.includes(name))?.[2];
const isAway = (view, name) => Boolean(remedyFor(view, name)) || ["starting", "empty", "catching up"].includes(serverOf(view, name)?.role);
const termAt = ({ log }, index) => log?.entries[index - log.first]?.[0];

/** The index of the first entry that only `first` has, where the leader has another one. */
function strandedIndex(view, { first, term }) {
  const old = serverOf(view, first), leader = serverOf(view, view.leader.name);
  return old.log?.entries.map((_, place) => old.log.first + place).find((index) => termAt(old, index) === term && termAt(leader, index) > term);
}

/** From the moment at which the timer of the present leader ran out, to its election. */
function electionTime({ chart, leader }) {
  const lane = chart.servers.indexOf(leader.name);
  const latest = (wanted, before) => chart.events.findLast(([time, own, kind]) => own === lane && kind === wanted && time <= before)?.[0];
  const elected = latest("leader", Infinity) ?? chart.duration, began = latest("election", elected) ?? elected;
  return [latest("timer", began) ?? began, elected];
}

const outageTime = (view, { since }) => [view.chart.outages.findLast(([lane, , to]) => lane === null && to > since)?.[1] ?? since, electionTime(view)[1]];

/**
 * The functions of a step get the view, and `start`: the leader (`first`), its term and more,
 * from the last time at which all was well in a step with `begins`.
 *
 * `isReady`: whether its text is true now. `show`: its text, its button (`action`, `servers`,
 * `writes`), and the time to zoom onto. `isDone`: the servers show that the button has had its
 * effect. `isUndone`: all is as before the previous step, which is then shown again.
 */
const LESSONS = [
  {
    title: "An election",
    summary: "The leader fails, and the others choose a new one.",
    steps: [
      {
        begins: true,
        isDone: (view, { first }) => isAway(view, first),
        show: (_, { first }) => ({
          action: "kill", servers: [first],
          text: `${first} leads. Its heartbeats restart the election timers of the followers. What happens when they stop?`,
        }),
      },
      {
        isReady: hasNewLeader,
        isUndone: isUnchanged,
        show: (view, start) => ({
          time: outageTime(view, start),
          text: `Without heartbeats, the election timers ran on. Each has a random length. Until one ran out and ${view.leader.name} was elected, the cluster had no leader.`,
        }),
      },
      {
        isReady: hasNewLeader,
        isDone: (view, { first }) => !remedyFor(view, first),
        show: (view, { first }) => ({
          time: electionTime(view), action: remedyFor(view, first), servers: [first],
          text: `The election, much closer. ${view.leader.name} asked who would vote for it. Then it began term ${view.leader.term} as a candidate. A majority voted for it: a green arrow is a vote.`,
        }),
      },
      {
        isReady: isHealthy,
        show: (view, { first }) => ({
          text: view.leader.name === first
            ? `${first} is back, and has won an election again. All servers are in term ${view.leader.term}.`
            : `${first} is back as a follower of ${view.leader.name}, in term ${view.leader.term}. The new leader sent it the entries that it lacked.`,
        }),
      },
    ],
  },
  {
    title: "A minority can't commit",
    summary: "A leader that is cut off gets a write.",
    steps: [
      {
        begins: true,
        // The log does not tell the user's write from others, such as the renewals of a lock.
        isDone: (view, { ownWrites }) => view.ownWrites > ownWrites,
        show: (_, { first }) => ({ writes: true, text: `${first} leads. It commits a write when a majority has it in the log.` }),
      },
      {
        begins: true,
        isDone: (view, { first }) => view.faults.cut_off.includes(first),
        show: (_, { first }) => ({
          action: "cut_off", servers: [first], writes: true,
          text: `All logs have grown. Now ${first} loses its connections, and gets a write before it notices.`,
        }),
      },
      {
        isReady: hasNewLeader,
        isUndone: isUnchanged,
        isDone: (view, { first }) => !remedyFor(view, first),
        show(view, start) {
          const { first } = start, index = start.stranded = strandedIndex(view, start) ?? start.stranded;
          const fate = index ? `can't commit alone: its entry ${index} stays dashed` : "got no write while it was cut off and still led. It could not have committed one";
          return {
            time: outageTime(view, start), action: remedyFor(view, first), servers: [first],
            text: `${first} ${fate}. The majority elected ${view.leader.name}, which commits the writes of clients.`,
          };
        },
      },
      {
        isReady: (view, { first, term, stranded }) => isHealthy(view) && (!stranded || termAt(serverOf(view, first), stranded) !== term),
        show: (view, { first, term, stranded }) => ({
          text: stranded
            ? `${first} replaced its entry ${stranded} of term ${term}, which was never committed, by that of the new leader. All logs agree.`
            : `${first} copied the entries that it lacked. All logs agree. To see an entry that is replaced, run this lesson again.`,
        }),
      },
    ],
  },
  {
    title: "A lost quorum",
    summary: "A majority loses its data, and you recover.",
    steps: [
      {
        begins: true,
        isDone: (view) => view.why.button?.action === "recover",
        show: (view, { first }) => ({
          action: "wipe", servers: othersOf(view, first),
          text: "Raft is safe while a majority keeps its data. What happens when a majority loses it?",
        }),
      },
      {
        isReady: (view) => view.why.button?.action === "recover",
        isUndone: (view, { cluster }) => isHealthy(view) && view.cluster.id === cluster.id && view.cluster.epoch === cluster.epoch,
        isDone: (view, { cluster }) => view.cluster !== null && (view.cluster.id !== cluster.id || view.cluster.epoch > cluster.epoch),
        show: ({ why: { button } }) => ({
          ...button,
          text: `Empty servers can't vote, and ${button.servers[0]} can't know whether it has all writes. So the cluster stops until a person decides.`,
        }),
      },
      {
        isReady: isHealthy,
        show: (view, { cluster }) => ({
          text: view.cluster.id === cluster.id
            ? "The cluster continues with the data of the surviving server. The others copied its log, and vote again."
              + " Revisions now jump to a very large number, so that no new write gets the revision of a lost one."
            : "This is a new, empty cluster. The data of the old one is lost.",
        }),
      },
    ],
  },
];

class Lessons {
  #lesson = null;
  /** What each step up to the current one has shown. Null while the step waits for the servers. */
  #shown = [];
  /** The step on the screen. It is before the current one while the user looks back. */
  #number = 0;
  #start = null;
  /** Whether the latest single click has opened a lesson or pressed its main button. */
  #wasClicked = false;

  constructor(controls, lanes) {
    this.controls = controls;
    this.lanes = lanes;
    $("lesson-list").append(...LESSONS.map((lesson) => (
      html("button", { click: () => this.#open(lesson) }, html("b", {}, lesson.title), html("span", { class: "hint" }, lesson.summary)))));
    $("lesson-close").addEventListener("click", () => this.#open(null));
    $("lesson-back").addEventListener("click", () => this.#back());
    $("lesson-next").addEventListener("click", () => this.#next());
    document.addEventListener("keydown", (event) => this.#handleKey(event));
    for (const name of ["mousedown", "click"]) document.addEventListener(name, (event) => this.#ignoreSecondClick(event), { capture: true });
  }

  /** After the first click of a double click, another action or another button is under the mouse. */
  #ignoreSecondClick(event) {
    if (event.detail === 1) this.#wasClicked = event.target.closest("#lesson-list, #lesson-next, #lesson-close") !== null;
    if (event.detail < 2 || !this.#wasClicked) return;
    event.preventDefault();
    event.stopPropagation();
  }

  #open(lesson) {
    const button = lesson ? $("lesson-next") : $("lesson-list").children[LESSONS.indexOf(this.#lesson)];
    this.#lesson = lesson;
    this.#start = null;
    this.#goTo(0);
    this.update(this.view);
    window.scrollTo(0, 0);
    button.focus({ preventScroll: true });
  }

  /** Makes a step the current one. */
  #goTo(number) {
    this.#shown = [...this.#shown.slice(0, number), null];
    this.#number = number;
    this.lanes.explain(null);
  }

  get #isLookingBack() {
    return this.#number < this.#shown.length - 1;
  }

  update(view) {
    this.view = view;
    const isPossible = this.controls.hasButtons && view.servers.length >= 3, isOpen = isPossible && this.#lesson !== null;
    $("lessons").hidden = !isPossible || isOpen;
    $("lesson").hidden = !isOpen;
    if (isOpen) this.#follow({ ...view, ownWrites: this.controls.committedWrites });
    if (isOpen) this.#draw();
    this.lanes.fit(isOpen);
    this.lanes.pin(isOpen ? this.#start?.stranded : undefined);
  }

  #follow(view) {
    const number = this.#shown.length - 1, step = this.#lesson.steps[number], shown = this.#shown[number];
    // A step with the button "Next" waits for the user. One that was never ready may be passed.
    const isDone = this.#start && (shown === null ? step.isUndone : shown.action || shown.writes) && step.isDone?.(view, this.#start);
    if (this.#start && step.isUndone?.(view, this.#start)) {
      this.#goTo(number - 1);
    } else if (isDone && (shown || isHealthy(view))) {
      this.#goTo(number + 1);
    } else if ((step.isReady ?? isHealthy)(view, this.#start)) {
      if (step.begins) this.#begin(view);
      this.#shown[number] = step.show(view, this.#start);
      this.isReady = true;
      if (shown === null && !this.#isLookingBack) this.lanes.explain(this.#shown[number].time);
      return;
    }
    this.isReady = false;
  }

  #begin(view) {
    const { name, term } = view.leader;
    this.#start = { first: name, term, ownWrites: view.ownWrites, cluster: view.cluster, since: view.chart.duration };
  }

  #draw() {
    const { title, steps } = this.#lesson, isWaiting = !this.isReady && !this.#isLookingBack;
    const { text, action, servers, writes } = this.#shown[this.#number] ?? {}, isLast = this.#number === steps.length - 1;
    const waiting = this.#start ? "Waiting for the servers… If this lasts, see “What to do” above." : "This lesson needs all servers. First see “What to do” above.";
    const label = action ? `${actionLabel(action, servers)}${writes ? " and write" : ""}` : writes ? "Write" : isLast ? "Finish" : "Next";
    setText($("lesson-title"), `${title} · ${this.#number + 1} of ${steps.length}`);
    setText($("lesson-text"), isWaiting ? waiting : text ?? "The servers were past this step before it could be shown.");
    setText($("lesson-next"), this.#isLookingBack || isWaiting ? "Next" : label);
    const isBusy = this.controls.isBusy || Boolean(writes && this.controls.isWriting);
    setDisabled($("lesson-next"), isWaiting || (isBusy && !this.#isLookingBack));
    setDisabled($("lesson-back"), this.#number === 0);
  }

  #look(number) {
    this.#number = number;
    this.lanes.explain(this.#shown[number]?.time);
    this.#draw();
  }

  #back() {
    this.#look(this.#number - 1);
  }

  #next() {
    const { action, servers, writes } = this.#shown[this.#number] ?? {};
    if (this.#isLookingBack) {
      this.#look(this.#number + 1);
    } else if (action) {
      this.controls.run(action, servers, writes);
    } else if (writes) {
      this.controls.write();
    } else if (this.#number === this.#lesson.steps.length - 1) {
      this.#open(null);
    } else {
      this.#goTo(this.#number + 1);
      this.update(this.view);
    }
  }

  #handleKey(event) {
    const direction = stepDirection(event);
    if (!direction || !$("lesson").checkVisibility() || $("editor").open || ($("question").open && event.key === " ")) return;
    event.preventDefault();
    if (event.repeat) return; // a key that is held down must not wipe servers
    if ($("question").open) {
      answerByRemote(direction);
    } else {
      $("lesson-next").focus({ preventScroll: true });
      $(direction > 0 ? "lesson-next" : "lesson-back").click();
    }
  }
}
