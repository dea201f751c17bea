// Watches the keys below a prefix. A browser has only six connections to a gateway, for all of its
// windows. So if many windows watch, each one connects for a moment, and continues where it stopped.

const WATCHES_MAXIMUM = 3, TURN_MS = 500, CONNECT_MS = 3000, SILENT_WINDOW_MS = 10_000;

class Watch {
  static #windows = new BroadcastChannel("raftudp watches");
  static #name = String(Math.random());
  /** When each other window last said that it watches. */
  static #others = new Map();
  static {
    Watch.#windows.addEventListener("message", ({ data }) => Watch.#others.set(data, performance.now()));
  }

  #position = "now";
  #source = null;
  #turnEnd = 0;

  /** `listeners`: a function for each name of an event. */
  constructor(prefix, listeners) {
    this.prefix = prefix;
    this.listeners = listeners;
    this.timer = setInterval(() => this.#takeTurns(), TURN_MS);
    this.#takeTurns();
  }

  #takeTurns() {
    const now = performance.now(), others = [...Watch.#others.values()].filter((time) => now - time < SILENT_WINDOW_MS).length;
    Watch.#windows.postMessage(Watch.#name);
    if (this.#source === null) {
      this.#connect();
    } else if (others >= WATCHES_MAXIMUM && now >= this.#turnEnd) {
      this.#source.close();
      this.#source = null;
    }
  }

  #connect() {
    this.#source = new EventSource(`v1/watch?prefix=${inAddress(this.prefix)}&after=${encodeURIComponent(this.#position)}`);
    this.#turnEnd = performance.now() + CONNECT_MS;
    // The first turn needs the event `ready`. On a busy machine, a short turn could end before it each time.
    const turnMs = this.#position === "now" ? CONNECT_MS : TURN_MS / 2;
    this.#source.addEventListener("open", () => { this.#turnEnd = performance.now() + turnMs; });
    for (const [name, listener] of Object.entries({ position() {}, ...this.listeners })) {
      this.#source.addEventListener(name, (event) => {
        this.#position = event.lastEventId || this.#position;
        listener(event);
      });
    }
  }

  close() {
    clearInterval(this.timer);
    this.#source?.close();
  }
}
