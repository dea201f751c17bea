// Formats the times of a chart, which are microseconds after its start.

class Clock {
  /** `start`: microseconds since 1970, or null if time starts at zero. `unit`: "time" or "step". */
  constructor({ start, unit }) {
    this.start = start;
    this.isSteps = unit === "step";
  }

  moment(time, digits = 3) {
    if (this.isSteps) return String(Math.round(time / 1000));
    if (this.start === null) return `${(time / 1e6).toFixed(digits)} s`;
    const fraction = String((this.start + time) % 1e6).padStart(6, "0").slice(0, digits);
    return this.#iso(time).slice(11, 19) + (digits ? `.${fraction}` : "");
  }

  day(time) {
    return this.start === null ? "" : this.#iso(time).slice(0, 10);
  }

  #iso(time) {
    return new Date((this.start + time) / 1000).toISOString();
  }

  /** At most about `count` round times, with their labels. A scene has none. */
  ticks(from, to, count) {
    if (this.isSteps) return [];
    const step = Clock.#roundUp(Math.max((to - from) / count, 1));
    const base = (this.start ?? 0) % step, digits = Math.max(0, Math.ceil(-Math.log10(step / 1e6)));
    const ticks = [];
    for (let time = Math.ceil((from + base) / step) * step - base; time <= to; time += step) {
      ticks.push([time, (step >= 86400e6 && this.day(time)) || this.moment(time, digits)]);
    }
    return ticks;
  }

  static #roundUp(length) {
    if (length > 1e6) {
      const seconds = [2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 43200];
      return 1e6 * (seconds.find((step) => step * 1e6 >= length) ?? Math.ceil(length / 86400e6) * 86400);
    }
    const power = 10 ** Math.floor(Math.log10(length));
    return power * [1, 2, 5, 10].find((factor) => factor * power >= length * 0.999);
  }
}
