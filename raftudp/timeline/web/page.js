// The page of `raftudp timeline`: the chart, an overview, filters, a table, and the keyboard.

const ROWS_MAXIMUM = 400;
const data = JSON.parse($("data").textContent);
const chart = new Chart($("chart"));
const story = new StoryList($("story"), chart);
const isScene = data.notes.length > 0;
document.body.classList.toggle("scene", isScene);
document.body.classList.toggle("detailed", data.messages.length > 0);
document.body.classList.toggle("few", data.servers.length <= 3);
document.documentElement.style.setProperty("--servers", data.servers.length);
chart.load(data);
chart.hasCaptions = isScene;
// In a scene the arrows show the votes.
if (isScene) chart.hiddenKinds = new Set(["other", "vote", "refusal", "warning"]);
chart.showAll();
const { clock } = chart;
const logs = new Logs($("logs"), chart);
const steps = isScene ? new Steps(data.notes, chart, logs) : null;

function summary() {
  if (isScene) return "Real raftudp servers, run by a script.";
  const day = clock.start === null ? "" : `${clock.day(0)} (UTC), `;
  const total = data.without_leader ? ` No leader for ${data.without_leader} in total.` : "";
  return `${day}${data.length}, ${plural(data.servers.length, "server")}, ${plural(chart.events.length, "event")}.${total}`;
}

/** A button that hides or shows one kind of thing in the chart. */
function filter(kind, ...content) {
  const click = ({ currentTarget }) => {
    if (!chart.hiddenKinds.delete(kind)) chart.hiddenKinds.add(kind);
    currentTarget.setAttribute("aria-pressed", !chart.hiddenKinds.has(kind));
    chart.redraw();
  };
  return html("button", { "aria-pressed": !chart.hiddenKinds.has(kind), click }, ...content);
}

function addFilters() {
  for (const [kind, { label }] of Object.entries(KINDS)) {
    const count = chart.events.filter((event) => event.kind === kind).length;
    if (count) $("kinds").append(filter(kind, kindIcon(kind), `${label} `, html("span", { class: "quiet" }, count.toLocaleString("en"))));
  }
}

function addLegend() {
  const ramp = svg("svg", { viewBox: "0 0 24 16", width: "1.6em", height: "1.05em", "aria-hidden": "true" }, svg("path", { class: "ramp", d: "M0 15L23 1V15z" }));
  const kinds = Object.entries(MESSAGE_KINDS).filter(([kind]) => chart.messages.some((message) => message.kind === kind));
  const fates = Object.entries(FATES).filter(([fate]) => chart.messages.some((message) => message.marks.includes(fate)));
  $("message-kinds").append(filter("ramp", ramp, "Election timer"), ...kinds.map(([kind, label]) => filter(`${kind} messages`, arrowIcon(kind), label)));
  $("fates").append(...fates.map(([fate, label]) => html("span", { class: "row" }, arrowIcon(fate), label)));
  $("details").firstChild.textContent = "Click an arrow or a mark for its details.";
  $("legend").hidden = false;
}

function drawOverview() {
  const x = (time) => chart.left + (time / chart.end) * (chart.right - chart.left), height = 26 / data.servers.length;
  const box = (from, to, minimum) => ({ x: x(from), width: Math.max(x(to) - x(from), minimum) });
  const overview = filled($("overview"), { viewBox: `0 0 ${chart.width} 34`, height: 34 * chart.scale, preserveAspectRatio: "xMinYMin" });
  overview.replaceChildren(svg("text", { class: "small", x: 16, y: 21 }, "overview"));
  for (const [lane, from, to, role, term] of data.spans) {
    if (role === "down" || (x(to) - x(from) < 0.4 && role !== "leader")) continue;
    overview.append(svg("rect", {
      class: role === "leader" ? "span leader" : "span", style: termColour(term),
      ...box(from, to, 0.6), y: 4 + lane * height, height: Math.max(height - 1, 1),
    }));
  }
  for (const [lane, from, to, isUpperBound] of data.outages) {
    const opacity = isUpperBound ? 0.3 : 1;
    if (lane === null) overview.append(svg("rect", { fill: "var(--error)", opacity, ...box(from, to, 2), y: 4, height: 25 }));
  }
  overview.append(svg("rect", { class: "window", ...box(chart.from, chart.to, 3), y: 1.5, height: 31, rx: 3 }));
}

function pointInOverview(event) {
  if (!event.buttons) return;
  const x = (event.clientX - $("overview").getBoundingClientRect().left) / chart.scale;
  $("overview").setPointerCapture(event.pointerId);
  chart.move(((x - chart.left) / (chart.right - chart.left)) * chart.end - (chart.from + chart.to) / 2);
}

function drawTable(visible) {
  const listed = visible.every(isFrequent) ? visible : visible.filter((event) => !isFrequent(event));
  const figure = (number) => html("td", { class: "figure" }, number < 0 ? "" : String(number));
  setText($("listed"), `${listed.length > ROWS_MAXIMUM ? `The first ${ROWS_MAXIMUM} of ` : ""}${plural(listed.length, "event")} in view`);
  $("rows").replaceChildren(...listed.slice(0, ROWS_MAXIMUM).map((event) => (
    html("tr", { "aria-selected": event === chart.chosen, click: () => chart.choose(event) },
      figure(clock.moment(event.time)), html("td", {}, data.servers[event.lane]),
      figure(event.term), figure(event.index), html("td", {}, ...messageNodes(event.text))))));
}

function showDetails(event) {
  const facts = [clock.moment(event.time, 6), KINDS[event.kind].label];
  if (event.term >= 0) facts.push(`term ${event.term}`);
  if (event.index >= 0) facts.push(`log index ${event.index}`);
  $("details").replaceChildren(html("b", {}, data.servers[event.lane]), ...messageNodes(` ${event.text} `), html("span", { class: "hint" }, facts.join(" · ")));
}

const selectable = () => chart.events.filter((event) => chart.isShown(event) && !isFrequent(event));

function chooseInTime(direction) {
  const { chosen } = chart, events = selectable();
  if (chosen && direction < 0) events.reverse();
  const next = events.find((event) => (chosen ? (event.number - chosen.number) * direction > 0 : event.time >= chart.from));
  if (next) chart.choose(next);
}

function chooseInLane(direction) {
  const lane = chart.chosen ? chart.chosen.lane + direction : 0;
  const distance = (event) => Math.abs(event.time - (chart.chosen?.time ?? chart.from));
  const [nearest] = selectable().filter((event) => event.lane === lane).sort((a, b) => distance(a) - distance(b));
  if (nearest) chart.choose(nearest);
}

function showAll() {
  story.open(null);
  steps?.go(data.notes.length - 1);
  chart.showAll();
  if (isScene) chart.show(data.notes[0][0], chart.end);
}

function handleKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const size = chart.to - chart.from;
  const actions = {
    ArrowRight: () => chooseInTime(1), ArrowLeft: () => chooseInTime(-1),
    "+": () => chart.zoom(0.5), "=": () => chart.zoom(0.5), "-": () => chart.zoom(2), 0: showAll,
    // In a list these keys scroll.
    ...(!event.target.closest(".scroll, .story") && { ArrowDown: () => chooseInLane(1), ArrowUp: () => chooseInLane(-1) }),
    ...(event.target === chart.element && {
      Home: () => chart.move(-chart.end), End: () => chart.move(chart.end),
      PageDown: () => chart.move(size * 0.8), PageUp: () => chart.move(-size * 0.8),
    }),
    ...(isScene && stepDirection(event) && { [event.key]: () => (stepDirection(event) > 0 ? steps.next() : steps.back()) }),
  };
  if (!(event.key in actions)) return;
  event.preventDefault();
  if (event.key === " ") $("chart").focus({ preventScroll: true }); // or a focused button is pressed too
  actions[event.key]();
}

chart.onChoose = showDetails;
chart.onChooseMessage = ({ text }) => $("details").replaceChildren(text);
chart.onDraw = (visible) => {
  logs.draw();
  $("closer").hidden = !chart.messagesLeftOut;
  setText($("closer"), `${plural(chart.messagesLeftOut, "message")} in view: zoom in to see them`);
  drawOverview();
  drawTable(visible);
};
setText($("summary"), `${summary()} ${data.comment}`);
addFilters();
if (data.messages.length) addLegend();
projectorSwitch($("projector"));
story.update(isScene ? [] : data.story);
story.open(location.hash);
$("uneventful").hidden = data.story.length > 0;
$("in").addEventListener("click", () => chart.zoom(0.5));
$("out").addEventListener("click", () => chart.zoom(2));
$("closer").addEventListener("click", () => {
  const inView = chart.messages.filter(({ sent }) => sent >= chart.from && sent <= chart.to);
  chart.zoom(FEW_ARROWS / 2 / chart.messagesLeftOut, inView[inView.length >> 1]?.sent);
});
$("all").addEventListener("click", showAll);
filled($("overview"), { pointerdown: pointInOverview, pointermove: pointInOverview });
document.addEventListener("keydown", handleKey);
window.addEventListener("hashchange", () => (location.hash ? story.open(location.hash) : showAll()));
window.addEventListener("beforeprint", () => {
  if (isScene) showAll();
  chart.draw();
});
chart.draw();
