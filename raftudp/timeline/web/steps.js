// Shows a scene one step at a time. The chart shows what happens in the current step.

class Steps {
  constructor(notes, chart, logs) {
    this.notes = notes;
    this.chart = chart;
    this.logs = logs;
    $("steps").append(...notes.map(([, text, , verdict]) => (
      html("li", verdict ? { class: "verdict" } : {}, html("p", {}, ...(verdict ? [html("b", {}, `${verdict} `)] : []), text)))));
    $("progress").append(...notes.map((_, number) => html("button", { "aria-label": `Step ${number + 1}`, click: () => this.go(number) })));
    $("back").addEventListener("click", () => this.back());
    $("next").addEventListener("click", () => this.next());
    this.go(0);
  }

  next() {
    this.go((this.current + 1) % this.notes.length);
  }

  back() {
    this.go(Math.max(this.current - 1, 0));
  }

  go(current) {
    const { chart, notes } = this;
    this.current = current;
    notes.forEach((_, number) => {
      $("steps").children[number].classList.toggle("current", number === current);
      $("progress").children[number].classList.toggle("primary", number <= current);
    });
    setText($("step-number"), `Step ${current + 1} of ${notes.length}`);
    setText($("next"), current + 1 < notes.length ? "Next" : "Start again");
    setDisabled($("back"), current === 0);
    // Steps that continue each other share a picture. So does a step in which nothing happens.
    const continues = (number) => number < notes.length && (notes[number][4] || notes[number][0] >= this.#endOf(number));
    let first = current, last = current;
    while (first > 0 && continues(first)) first -= 1;
    while (continues(last + 1)) last += 1;
    const from = notes[first][0], to = this.#endOf(last);
    this.logs.subject = notes[current][2];
    chart.until = this.#endOf(current);
    chart.highlight = [from, chart.until];
    const sent = chart.messages.filter(({ ended }) => ended > from && ended <= to).map((message) => message.sent);
    chart.show(Math.max(Math.min(from, ...sent) - 600, from - (to - from)), to);
  }

  #endOf(number) {
    return this.notes[number + 1]?.[0] ?? this.chart.end;
  }
}
