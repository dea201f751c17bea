// Draws one lane for each server, from the data of chart_data.py. The user can move and zoom it.

const DOT = "M-3.5 0a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0 -7 0";
/** The kinds of events. Where marks would overlap, the one of the highest rank is drawn. */
const KINDS = {
  broken: { label: "A safety rule is broken", rank: 10, path: "M2 -10L-7 2h6l-2 8L7 -3H1z" },
  crash: { label: "Crash", rank: 9, path: "M-5 -5l10 10m0 -10l-10 10" },
  leader: { label: "Leader elected", rank: 8, path: "M0 -9L2.4 -3.2 8.6 -2.8 3.8 1.2 5.3 7.3 0 4 -5.3 7.3 -3.8 1.2 -8.6 -2.8 -2.4 -3.2z" },
  election: { label: "Election starts", rank: 7, path: "M0 -7L7 6H-7z" },
  timer: { label: "Election timer runs out", rank: 6, path: "M-7 0a7 7 0 1 0 14 0a7 7 0 1 0 -14 0M0 -4V0h3.5" },
  down: { label: "Leader steps down", rank: 6, path: "M0 7L7 -6H-7z" },
  data: { label: "Data lost or recovered", rank: 5, path: "M0 -7L7 0 0 7 -7 0z" },
  warning: { label: "Warning", rank: 4, path: "M0 -7L8 7H-8zM-1 -2h2v4h-2zM-1 3.5h2v2h-2z" },
  start: { label: "Start", rank: 3, path: "M-5 -6L7 0 -5 6z" },
  healed: { label: "Connected again", rank: 3, path: "M-5 -6L7 0 -5 6z" },
  stop: { label: "Stop", rank: 3, path: "M-5 -5H5V5H-5z" },
  vote: { label: "Vote", rank: 2, path: DOT },
  refusal: { label: "Vote refused", rank: 2, path: DOT },
  other: { label: "Other", rank: 1, path: DOT },
  commit: { label: "Commit", rank: 0, path: "M0 -4v8" },
};
const shape = (kind, x, y) => svg("path", { class: `shape ${kind}`, d: KINDS[kind].path, transform: `translate(${x} ${y})` });
const kindIcon = (kind) => svg("svg", { viewBox: "0 0 20 20", width: "1.3em", height: "1.3em", "aria-hidden": "true" }, shape(kind, 10, 10));
/** Shown beside a mark when the chart explains something. */
const CAPTIONS = { broken: "rule broken", crash: "crash", leader: "elected", election: "new term", timer: "timer runs out", down: "steps down", start: "start", healed: "connected again", vote: "votes" };
const ROLE_NAMES = { joining: "no vote yet", "pre-candidate": "asks for pre-votes" };
const isFrequent = (event) => KINDS[event.kind].rank === 0;

// Lengths are in sixteenths of a rem.
const REM = 16, AXIS = 40, MARGIN = 10, BAR = 28, MARK_DISTANCE = 18, CHARACTER = 7.2, FLAG_CHARACTER = 6;

class Chart {
  from = 0;
  to = 1;
  /** Nothing after this time is drawn. */
  until = Infinity;
  /** [from, to] of a time that stands out. */
  highlight = null;
  chosen = null;
  /** Kinds of events and of messages. */
  hiddenKinds = new Set();
  hasCaptions = false;
  onDraw = () => {};
  onMove = () => {};
  onChoose = () => {};
  onChooseMessage = () => {};
  #isQueued = false;

  constructor(element) {
    this.element = element;
    element.addEventListener("wheel", (event) => this.#wheel(event), { passive: false });
    element.addEventListener("pointerdown", (event) => this.#drag(event));
    window.addEventListener("resize", () => this.redraw());
  }

  load(data) {
    this.data = data;
    this.clock = new Clock(data);
    this.events = data.events.map(([time, lane, kind, term, index, other, text], number) => (
      { number, time, lane, kind, term, index, other, text }));
    this.messages = (data.messages ?? []).map(([sent, ended, from, to, kind, marks, label, text]) => (
      { sent, ended, from, to, kind, marks, label, text }));
    this.begin = data.spans.reduce((first, [, from]) => Math.min(first, from), data.duration);
    this.end = Math.max(data.duration, this.begin + 1);
  }

  // ---- the part that is in view

  show(from, to) {
    const size = Math.min(Math.max(to - from, this.clock.isSteps ? 4000 : 200), this.end - this.begin);
    this.from = Math.min(Math.max((from + to - size) / 2, this.begin), this.end - size);
    this.to = this.from + size;
    this.onMove();
    this.redraw();
  }

  showAll() {
    this.highlight = null;
    this.show(this.begin, this.end);
  }

  /** Shows a time, with what happened just before and after it. */
  focus(from, to) {
    const margin = Math.max((to - from) * 0.4, 0.7e6);
    this.highlight = [from, to];
    this.show(from - margin, to + margin);
  }

  move(distance) {
    this.show(this.from + distance, this.to + distance);
  }

  zoom(factor, at = this.chosen && this.#isInView(this.chosen.time) ? this.chosen.time : (this.from + this.to) / 2) {
    this.show(at - (at - this.from) * factor, at + (this.to - at) * factor);
  }

  choose(event) {
    this.chosen = event;
    if (!this.#isInView(event.time)) this.move(event.time - (this.from + this.to) / 2);
    this.onChoose(event);
    this.redraw();
  }

  isShown(event) {
    return !this.hiddenKinds.has(event.kind) && event.time <= this.until;
  }

  #isInView(time) {
    return time >= this.from && time <= this.to;
  }

  // ---- positions

  #measure() {
    const setting = (name) => parseFloat(getComputedStyle(this.element).getPropertyValue(name)) * REM;
    this.scale = parseFloat(getComputedStyle(document.documentElement).fontSize) / REM;
    this.width = this.element.clientWidth / this.scale;
    this.left = setting("--names") + MARGIN;
    this.right = this.width - MARGIN;
    this.laneHeight = setting("--lane");
    this.height = this.#top(this.data.servers.length);
  }

  #x(time) {
    return this.left + ((time - this.from) / (this.to - this.from)) * (this.right - this.left);
  }

  /** The time that this many pixels stand for. */
  #length(pixels) {
    return (pixels / this.scale / (this.right - this.left)) * (this.to - this.from);
  }

  /** `x` and `width` of the visible part of a time; null if there is none. */
  #extent(from, to, widthMinimum) {
    if (to < this.from || from > Math.min(this.to, this.until)) return null;
    const x = this.#x(Math.max(from, this.from));
    return { x, width: Math.max(this.#x(Math.min(to, this.to, this.until)) - x, widthMinimum) };
  }

  #top(lane) {
    return AXIS + lane * this.laneHeight;
  }

  #middle(lane) {
    return this.#top(lane + 0.5) + 6;
  }

  #markY(event) {
    const isBelow = isFrequent(event) && !(this.clock.isSteps && event.lane === 0); // no arrows are above the first lane
    return this.#middle(event.lane) + (isBelow ? BAR / 2 + 8 : -BAR / 2 - 11);
  }

  // ---- drawing

  redraw() {
    if (!this.#isQueued) requestAnimationFrame(() => this.draw());
    this.#isQueued = true;
  }

  draw() {
    this.#isQueued = false;
    if (!this.data || !this.element.clientWidth) return;
    this.#measure();
    filled(this.element, { height: this.height * this.scale, viewBox: `0 0 ${this.width} ${this.height}` });
    this.element.replaceChildren(svg("pattern",
      { id: "stripes", width: 7, height: 7, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" },
      svg("rect", { width: 3, height: 7, fill: "var(--panel)", "fill-opacity": 0.6 })));
    const visible = this.events.filter((event) => this.isShown(event) && this.#isInView(event.time));
    this.#drawFrame();
    this.#drawOutages();
    this.labels = new Labels(this.left - MARGIN, this.width);
    this.#drawTimers();
    for (const span of this.data.spans) this.#drawSpan(span);
    for (const cut of this.data.cuts) this.#drawCut(cut);
    const arrows = this.#drawMessages();
    if (!arrows) this.#drawVotes(visible);
    this.#drawMarks(visible);
    if (arrows?.length <= LABELLED_ARROWS_MAXIMUM) this.#labelMessages(arrows);
    if (visible.includes(this.chosen)) {
      this.#vertical("cursor", this.#x(this.chosen.time));
      this.#add("circle", { class: "chosen", cx: this.#x(this.chosen.time), cy: this.#markY(this.chosen), r: 12 });
    }
    this.onDraw(visible);
  }

  #add(...description) {
    return this.element.appendChild(svg(...description));
  }

  #vertical(style, x) {
    this.#add("line", { class: style, x1: x, x2: x, y1: AXIS, y2: this.height });
  }

  #drawFrame() {
    for (const [time, label] of this.clock.ticks(this.from, this.to, Math.max(3, (this.right - this.left) / 100))) {
      const x = this.#x(time), half = (label.length * CHARACTER) / 2;
      this.#vertical("grid", x);
      if (x > half && x < this.width - half) this.#add("text", { class: "small", x, y: 17, "text-anchor": "middle" }, label);
    }
    const extent = this.highlight && this.#extent(...this.highlight, 0);
    if (this.clock.isSteps) this.#add("text", { class: "small", x: 16, y: 17 }, "time →");
    else if (extent) this.#vertical("cursor", extent.x);
    const room = Math.floor((this.left - 20) / 9);
    this.data.servers.forEach((name, lane) => {
      const y = this.#top(lane) + 0.5, short = name.length > room ? `…${name.slice(1 - room)}` : name;
      this.#add("line", { class: "rule", x1: 0, x2: this.width, y1: y, y2: y });
      if (room > 0) this.#add("text", { class: "name", x: 16, y: this.#middle(lane) + 5 }, short, svg("title", {}, name));
    });
  }

  /** Even the shortest outage is wide enough to be seen. The longest ones get their labels first. */
  #drawOutages() {
    const labels = [];
    for (const [lane, from, to, isUpperBound, duration] of [...this.data.outages].sort((a, b) => (b[2] - b[1]) - (a[2] - a[1]))) {
      const extent = this.#extent(from, to, 4);
      if (!extent) continue;
      const pale = isUpperBound ? " uncertain" : "";
      if (lane !== null) {
        if (this.clock.isSteps) continue;
        this.#add("rect", { class: `outage warning${pale}`, ...extent, y: this.#top(lane), height: this.laneHeight });
        continue;
      }
      if (!this.clock.isSteps) this.#add("rect", { class: `outage error${pale}`, ...extent, y: AXIS, height: this.height });
      const flag = this.#add("g", { class: "flag" }, svg("rect", { ...extent, y: AXIS - 2, height: 3 }));
      if (!this.clock.isSteps) flag.activate = () => this.focus(from, to);
      const label = isUpperBound ? `No leader for ${duration}` : "No leader";
      const width = label.length * FLAG_CHARACTER + 16;
      const x = Math.min(Math.max(extent.x + (extent.width - width) / 2, 0), this.width - width);
      if (labels.some(([left, right]) => x < right + 2 && left < x + width + 2)) continue;
      labels.push([x, x + width]);
      flag.append(svg("rect", { x, width, y: AXIS - 17, height: 18, rx: 4 }),
        svg("text", { x: x + width / 2, y: AXIS - 4, "text-anchor": "middle" }, label));
    }
  }

  #drawSpan([lane, from, to, role, term, duration]) {
    const extent = this.#extent(from, to, 0.8);
    if (!extent) return;
    const y = this.#middle(lane), fits = (text) => text.length * CHARACTER + 12 < extent.width;
    if (role === "down") {
      this.#add("line", { class: "span down", x1: extent.x, x2: extent.x + extent.width, y1: y, y2: y });
      if (fits(role)) this.#add("text", { class: "small", x: extent.x + 8, y: y - 6 }, role);
      return;
    }
    const name = ROLE_NAMES[role] ?? role, height = role === "leader" ? BAR : BAR - 8;
    const labels = role === "starting" ? [name] : role === "joining" && term <= 0 ? ["empty"] : role === "pre-candidate"
      ? [`${name}, term ${term}`, name, "pre-vote"] : [`${name}, term ${term}`, `term ${term}`, String(term)];
    const box = { ...extent, y: y - height / 2, height, rx: Math.min(5, extent.width / 3), style: termColour(term) };
    const length = this.clock.isSteps ? "" : `, ${duration}`;
    this.#add("rect", { class: `span ${role}`, ...box }, svg("title", {}, `${this.data.servers[lane]}: ${labels[0]}${length}`));
    if (role === "candidate") this.#add("rect", { class: "hatch", ...box });
    if (labels.some(fits)) this.#add("text", { class: `on ${role}`, x: extent.x + 7, y: y + 4.5 }, labels.find(fits));
    this.labels.reserve(extent.x + extent.width / 2, y, extent.width, height);
  }

  /** A server without links is behind a veil, so that it does not look like the others. */
  #drawCut([lane, from, to, text]) {
    const extent = this.#extent(from, to, 2), y = this.#top(lane) + 3;
    if (!extent) return;
    this.#add("rect", { class: "cut", ...extent, y, height: this.laneHeight - 5, rx: 6 }, svg("title", {}, `${this.data.servers[lane]}: ${text}`));
    const label = this.labels.place(text, "apart", (width) => (width + 8 < extent.width ? [[extent.x + width / 2 + 5, y + 12]] : []));
    if (label) this.element.append(label);
  }

  /** A ramp below each bar rises while the election timer runs, and falls when it starts again. */
  #drawTimers() {
    if (this.hiddenKinds.has("ramp")) return;
    const right = Math.min(this.to, this.until);
    const height = this.laneHeight / 2 - 24;
    let path = "";
    for (const [lane, from, to, first, last] of this.data.timers ?? []) {
      if (to <= this.from || from >= right) continue;
      const base = this.#top(lane + 1) - 2, begin = Math.max(from, this.from), end = Math.min(to, right);
      const y = (time) => (base - (height * (first + ((last - first) * (time - from)) / (to - from))) / 100).toFixed(1);
      path += `M${this.#x(begin).toFixed(1)} ${base}V${y(begin)}L${this.#x(end).toFixed(1)} ${y(end)}V${base}z`;
    }
    if (path) this.#add("path", { class: "ramp", d: path });
  }

  /** Returns the arrows; null if the messages are not known, or too many to draw. */
  #drawMessages() {
    const since = this.clock.isSteps && this.highlight ? this.highlight[0] : this.from;
    const inView = this.messages.filter(({ sent, ended, kind }) => (
      ended > since && sent <= this.to && ended <= this.until && !this.hiddenKinds.has(`${kind} messages`)));
    this.messagesLeftOut = inView.length > ARROWS_MAXIMUM ? inView.length : 0;
    if (!this.messages.length || this.messagesLeftOut) return null;
    return inView.map((message) => {
      const sign = Math.sign(message.to - message.from), gap = message.marks.includes("lost") ? 22 : 11;
      const start = [this.#x(message.sent), this.#middle(message.from) + sign * 10], stop = [this.#x(message.ended), this.#middle(message.to) - sign * gap];
      const [tail, head] = [this.#inside(start, stop), this.#inside(stop, start)];
      const element = this.element.appendChild(arrow([message.kind, ...message.marks], tail, head));
      element.append(svg("title", {}, message.text));
      element.activate = () => this.onChooseMessage(message);
      this.labels.reserve(...head, 10, 10);
      return { message, tail, head };
    });
  }

  /** The point at which a line to `other` enters the chart. */
  #inside([x, y], [otherX, otherY]) {
    const edge = Math.min(Math.max(x, this.left), this.right);
    return edge === x ? [x, y] : [edge, y + ((otherY - y) * (edge - x)) / (otherX - x)];
  }

  /** A label is near the server that is asked, where the arrows of one sender are furthest apart. */
  #labelMessages(arrows) {
    const importance = ({ message }) => Number(message.kind === "entries") + message.marks.filter((mark) => mark !== "answer").length;
    for (const { message, tail, head } of arrows.sort((a, b) => importance(b) - importance(a))) {
      if (arrows.length > FEW_ARROWS && Math.abs(head[0] - tail[0]) < 12) continue; // upright arrows are too close together
      const ends = message.marks.includes("answer") ? [tail, head] : [head, tail];
      const label = this.labels.place(message.label, `message ${message.kind} ${message.marks.join(" ")}`, (width) => placesAlong(...ends, width, this.laneHeight * 0.4 - 17));
      if (!label) continue;
      label.append(svg("title", {}, message.text));
      label.activate = () => this.onChooseMessage(message);
      this.element.append(label);
    }
  }

  #drawVotes(visible) {
    const drawn = new Set();
    for (const { kind, lane, other, time } of visible) {
      if (other < 0 || other === lane || kind !== "vote") continue;
      const x = this.#x(time), place = `${lane} ${other} ${Math.round(x / 8)}`;
      if (drawn.has(place)) continue;
      drawn.add(place);
      const sign = Math.sign(other - lane), start = this.#middle(lane) + sign * 10, stop = this.#middle(other) - sign * BAR / 2;
      const bend = 10 + 10 * Math.abs(other - lane);
      this.#add("path", { class: "vote", d: `M${x} ${start}Q${x - bend} ${(start + stop) / 2} ${x - 3} ${stop - sign * 6}` });
      this.#add("path", { class: "head-vote", d: `M${x} ${stop}l0 ${-sign * 10}l-8 ${sign * 4}z` });
    }
  }

  #drawMarks(visible) {
    const groups = [], latest = new Map();
    for (const event of visible) {
      const row = this.#markY(event), x = this.#x(event.time), group = latest.get(row);
      if (group && x - group.x < (isFrequent(event) ? 3 : MARK_DISTANCE)) {
        group.members.push(event);
      } else {
        groups.push({ x, y: row, members: [event] });
        latest.set(row, groups.at(-1));
      }
    }
    for (const group of groups) {
      // The mark stands at its own time. At that of its group, a star would be before its votes.
      group.main = group.members.reduce((best, event) => (KINDS[event.kind].rank > KINDS[best.kind].rank ? event : best));
      group.x = this.#x(group.main.time);
      if (!isFrequent(group.main)) this.labels.reserve(group.x, group.y, 12, 14);
    }
    for (const { x, y, main, members } of groups) {
      if (this.hasCaptions) this.#drawCaption(main, x, y);
      const lines = members.slice(0, 12).map((event) => withoutBackticks(event.text)), isGroup = members.length > 1 && !isFrequent(main);
      if (members.length > lines.length) lines.push(`and ${members.length - lines.length} more`);
      const mark = this.#add("g", { class: "mark" }, svg("title", {}, lines.join("\n")),
        svg("rect", { x: x - 9, y: y - 10, width: 18, height: 20, fill: "transparent" }), shape(main.kind, x, y));
      if (isGroup) mark.append(svg("text", { class: "small", x, y: y - 10, "text-anchor": "middle", style: "font-size:9px" }, String(members.length)));
      mark.activate = () => {
        this.choose(main);
        const from = members[0].time, size = Math.max(members.at(-1).time - from, (this.to - this.from) / 20);
        if (isGroup) this.show(from - size * 0.5, from + size * 1.5);
      };
    }
  }

  #drawCaption({ kind, index }, x, y) {
    const text = kind === "commit" && index >= 0 ? `✓ commits ${index}` : CAPTIONS[kind];
    const label = text && this.labels.place(text, `caption ${kind}`, (width) => [1, -1].map((side) => [x + side * (width / 2 + (kind === "commit" ? 2 : 8)), y + (kind === "commit" ? 2 : 0)]));
    if (label) this.element.append(label);
  }

  // ---- mouse and touch

  #wheel(event) {
    if (Math.abs(event.deltaX) > Math.abs(event.deltaY) || event.shiftKey) {
      this.move(this.#length(event.deltaX || event.deltaY));
    } else if (event.ctrlKey || event.metaKey) {
      const pixels = event.clientX - this.element.getBoundingClientRect().left - this.left * this.scale;
      this.zoom(Math.exp(Math.max(-60, Math.min(60, event.deltaY)) * 0.006), this.from + this.#length(pixels));
    } else {
      return;
    }
    event.preventDefault();
  }

  #drag(pressed) {
    if (pressed.button !== 0) return;
    const dragging = new AbortController(), options = { signal: dragging.signal };
    let x = pressed.clientX, hasMoved = false;
    window.addEventListener("pointermove", ({ clientX }) => {
      hasMoved ||= Math.abs(clientX - x) >= 4;
      if (!hasMoved) return;
      this.move(this.#length(x - clientX));
      x = clientX;
    }, options);
    window.addEventListener("pointercancel", () => dragging.abort(), options);
    window.addEventListener("pointerup", () => {
      dragging.abort();
      if (!hasMoved) pressed.target.closest(".mark, .flag, .message")?.activate?.();
    }, options);
  }
}
