// One lane for each server: its role and buttons, its part of the chart, and the end of its log.

const RANGES = { "1 min": 60e6, "15 min": 900e6, All: Infinity };
/** The buttons of a server: the action, the fault that it causes, and the action that ends it. */
const BUTTONS = [["kill", "stopped", "start"], ["pause", "paused", "resume"], ["cut_off", "cut_off", "heal"], ["wipe"]];
const LANE_MINIMUM = 3.25;
const ENTRY_KINDS = { command: "request of a client", command_part: "part of a request", noop: "first entry of a leader" };

class Lanes {
  #range = RANGES["1 min"];
  #rows = new Map();
  #servers = [];
  #pinnedIndex;

  constructor(controls) {
    this.controls = controls;
    this.chart = new Chart($("chart"));
    this.chart.hiddenKinds = new Set(["other", "refusal", "data"]);
    this.chart.onMove = () => { $("now").hidden = false; };
    this.story = new StoryList($("story"), this.chart);
    $("now").addEventListener("click", () => this.follow());
    $("write").addEventListener("click", () => controls.write());
    $("ranges").append(...Object.entries(RANGES).map(([label, range]) => html("button", { click: () => this.follow(range) }, label)));
    $("symbols").append(...["timer", "election", "vote", "leader", "down", "crash", "stop", "start", "commit"].map((kind) => html("span", { class: "row" }, kindIcon(kind), KINDS[kind].label)));
    this.follow();
  }

  /** Keeps the present in view, until the user moves the chart. */
  follow(range = this.#range) {
    this.#range = range;
    this.chart.hasCaptions = false;
    for (const button of $("ranges").children) button.setAttribute("aria-pressed", RANGES[button.textContent] === range);
    $("now").hidden = true;
    this.chart.highlight = null;
    this.story.open(null);
    this.#drawChart();
  }

  /** Zooms onto a time, [from, to], and names its marks. Without a time it shows the present. */
  explain(time) {
    this.follow();
    if (!time) return;
    const [from, to] = time, margin = Math.max((to - from) * 0.3, 100);
    this.chart.hasCaptions = true;
    this.chart.show(from - margin, to + margin);
  }

  /** In a lesson the lanes become so low that all of them are on the screen. */
  fit(isLesson) {
    const { style, classList } = $("lanes"), rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
    const room = (innerHeight - scrollY - $("lanes").getBoundingClientRect().top) / rem - 2.75;
    style.removeProperty("--lane");
    const height = Math.max(room / this.#rows.size, LANE_MINIMUM), usual = Number(getComputedStyle($("lanes")).getPropertyValue("--lane"));
    const isLower = isLesson && height < usual && matchMedia("(min-width: 901px)").matches;
    if (isLower) style.setProperty("--lane", height.toFixed(2));
    classList.toggle("low", isLower && height < 4.375);
  }

  /** Keeps the entries with this index in view while the logs grow. Undefined ends this. */
  pin(index) {
    this.#pinnedIndex = index;
    this.#updateLogs(this.#servers);
  }

  update(view) {
    this.#servers = view.servers;
    const names = view.servers.map((server) => server.name);
    if (String(names) !== String([...this.#rows.keys()])) {
      this.#rows = new Map(names.map((name) => [name, this.#newRow(name)]));
      $("servers").replaceChildren(...[...this.#rows.values()].flatMap((row) => [row.card, row.log]));
      document.documentElement.style.setProperty("--servers", names.length);
    }
    $("write").hidden = !this.controls.hasButtons;
    setDisabled($("write"), this.controls.isWriting);
    $("lanes").classList.toggle("allowed", this.controls.isAllowed);
    for (const server of view.servers) this.#updateCard(server, view.faults);
    this.#updateLogs(view.servers);
    this.chart.load(view.chart);
    this.story.update([...view.chart.story].reverse());
    this.#drawChart();
  }

  #drawChart() {
    const { chart } = this;
    if ($("now").hidden) {
      // A young cluster grows into the empty part of the picture.
      const begin = chart.begin - 1e6;
      const size = Math.min(this.#range, Math.max(chart.end - begin, 20e6));
      chart.from = Math.max(begin, chart.end - size);
      chart.to = chart.from + size;
    }
    chart.redraw();
  }

  #newRow(name) {
    const click = ({ currentTarget }) => this.controls.run(currentTarget.value, [name]);
    const buttons = html("div", { class: "buttons" }, ...BUTTONS.map(() => html("button", { click })));
    const title = html("b", {}, name), role = html("span"), detail = html("span");
    const card = html("div", { class: "server", role: "group", "aria-label": name }, html("div", { class: "row" }, title, role, detail), buttons);
    return { card, title, role, detail, buttons, log: html("div", { class: "log", role: "group", "aria-label": `Log of ${name}` }) };
  }

  #updateCard({ name, address, role, term }, faults) {
    const row = this.#rows.get(name), has = (fault) => Boolean(faults?.[fault]?.includes(name));
    row.title.title = `${name} at ${address}`;
    setText(row.role, has("paused") ? "paused" : role === "pre-candidate" ? "pre-vote" : role);
    row.role.title = role === "pre-candidate" ? "It asks who would vote for it. It becomes a candidate in a new term only if a majority would." : "";
    filled(row.role, { class: `role ${term === null && !["not a member", "starting"].includes(role) ? "absent" : role}`, style: termColour(term ?? 0) });
    setText(row.detail, has("cut_off") ? "cut off" : term ? `term ${term}` : "");
    row.detail.className = has("cut_off") ? "role absent" : "hint";
    row.buttons.hidden = !this.controls.hasButtons;
    BUTTONS.forEach(([cause, fault, undo], place) => {
      const action = has(fault) ? undo : cause, button = row.buttons.children[place];
      setText(button, ACTIONS[action].label);
      filled(button, { value: action, title: ACTIONS[action].help, class: has(fault) ? "primary" : "" });
      setDisabled(button, this.controls.isBusy || (action === "pause" && has("stopped")));
    });
  }

  /** All logs show the same indexes, so that differences stand in one column. */
  #updateLogs(servers) {
    const count = Number(getComputedStyle($("lanes")).getPropertyValue("--entries"));
    const state = JSON.stringify([count, servers, this.#pinnedIndex]);
    if (state === this.shownLogs) return; // new elements would close a tooltip
    this.shownLogs = state;
    const lastOf = (log) => (log ? log.first + log.entries.length - 1 : 0);
    const last = Math.max(count, ...servers.map(({ log }) => lastOf(log)));
    const indexes = Array.from({ length: count }, (_, place) => last - count + 1 + place);
    const pinned = this.#pinnedIndex, hasGap = pinned < indexes[0] && servers.some(({ log }) => log?.entries[pinned - log.first]);
    if (hasGap) indexes.splice(0, 2, pinned, null);
    // A long number needs the room of its neighbours, so only some columns have one.
    const step = Math.ceil(last.toLocaleString("en").length / 3);
    const hasNumber = (index, place) => (hasGap && place <= step ? place === 0 : (last - index) % step === 0);
    $("indexes").replaceChildren(...indexes.map((index, place) => html("span", {}, hasNumber(index, place) ? index.toLocaleString("en") : "")));
    for (const { name, log } of servers) {
      const isInView = log?.entries.length && lastOf(log) >= indexes[0];
      const text = !log ? "log unknown" : lastOf(log) > 0 ? `ends at index ${lastOf(log).toLocaleString("en")}` : "no entries";
      this.#rows.get(name).log.replaceChildren(...(isInView ? indexes.map((index) => Lanes.#entry(log, index)) : [html("p", { class: "hint" }, text)]));
    }
  }

  /** The index null stands for the columns that are left out. */
  static #entry(log, index) {
    if (index === null) return html("span", { class: "hint" }, "…");
    if (!log.entries[index - log.first]) return html("span", { class: index < log.first ? "" : "vacant" });
    const [term, kind] = log.entries[index - log.first], entry = logEntry(term);
    entry.classList.toggle("uncommitted", index > log.commit);
    entry.title = `Index ${index}, term ${term}: ${ENTRY_KINDS[kind] ?? kind}, ${index > log.commit ? "not " : ""}committed`;
    return entry;
  }
}
