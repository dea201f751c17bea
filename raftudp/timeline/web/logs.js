// Shows the end of each server's log beside its lane, as it is at the right edge of the chart.

const COLUMNS = 3;

class Logs {
  /** The text of the entry that the current step of a scene is about. */
  subject = "";

  constructor(element, chart) {
    this.element = element;
    this.chart = chart;
    this.byLane = chart.data.servers.map(() => []);
    for (const [time, lane, first, commit, entries] of chart.data.logs) this.byLane[lane].push({ time, first, commit, entries });
    element.hidden = !chart.data.logs.length;
  }

  #at(time) {
    return this.byLane.map((logs) => logs.findLast((log) => log.time <= time) ?? { first: 1, commit: 0, entries: [] });
  }

  draw() {
    const { chart } = this, isScene = chart.clock.isSteps, time = Math.min(chart.to, chart.until);
    if (this.element.hidden) return;
    const logs = this.#at(time), before = isScene && chart.highlight ? this.#at(chart.highlight[0]) : logs;
    const lastOf = (some) => Math.max(...some.map(({ first, entries }) => first + entries.length - 1));
    // The columns of a short scene stay in place. The first one has the last entry of the setup.
    const begin = isScene ? Math.max(1, ...this.#at(chart.data.notes[0][0]).map(({ commit }) => commit)) : 1;
    const count = isScene && lastOf(this.#at(Infinity)) - begin >= COLUMNS ? COLUMNS + 1 : COLUMNS;
    const first = Math.max(begin, lastOf(logs) - count + 1);
    const indexes = Array.from({ length: count }, (_, place) => first + place);
    this.element.style.setProperty("--entries", count);
    this.element.replaceChildren(
      html("div", { class: "heading" }, html("h2", {}, isScene ? "Logs after this step" : `Logs at ${chart.clock.moment(Math.round(time))}`),
        html("div", { class: "log hint" }, ...indexes.map((index) => html("span", {}, `index ${index}`)))),
      ...logs.map((log, lane) => html("div", { class: "log", role: "group", "aria-label": `Log of ${chart.data.servers[lane]}` },
        ...this.#cells(log, before[lane], indexes))));
    setText($("subject"), this.#summary(logs));
  }

  #cells(log, before, indexes) {
    const last = log.first + log.entries.length - 1;
    if (last < indexes[0]) return [html("p", { class: "hint" }, last > 0 ? `ends at index ${last}` : "empty")];
    return indexes.map((index) => {
      if (!log.entries[index - log.first]) return html("span", { class: index < log.first ? "" : "vacant" });
      const [term, text] = log.entries[index - log.first], [oldTerm = term, oldText] = before.entries[index - before.first] ?? [];
      const isCommitted = index <= log.commit;
      const entry = html("span", { class: "entry", style: termColour(term), title: `Index ${index}, term ${term}: ${text}, ${isCommitted ? "" : "not "}committed` },
        html("b", { class: text.length > 6 ? "long" : "" }, text), html("small", {}, `term ${term}`));
      entry.classList.toggle("uncommitted", !isCommitted);
      entry.classList.toggle("subject", text === this.subject);
      return html("span", { class: "cell" }, entry, ...(oldTerm === term ? [] : [html("del", { title: "This entry was overwritten" }, oldText)]));
    });
  }

  #summary(logs) {
    if (!this.subject) return "";
    const indexIn = ({ first, entries }) => first + entries.findIndex(([, text]) => text === this.subject);
    const holders = logs.filter((log) => indexIn(log) >= log.first), isCommitted = holders.some((log) => indexIn(log) <= log.commit);
    return `${this.subject} is on ${holders.length} of ${logs.length} servers, ${isCommitted ? "committed" : "not committed"}`;
  }
}
