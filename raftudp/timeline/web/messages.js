// Draws the messages of scenes and simulated runs as arrows between the lanes, and places labels.

const ARROWS_MAXIMUM = 400, LABELLED_ARROWS_MAXIMUM = 80, FEW_ARROWS = 24;
/** The kinds of messages, and what can become of one. Both are classes in chart.css. */
const MESSAGE_KINDS = { election: "Election", entries: "Entries", heartbeat: "Heartbeat", membership: "Membership" };
const FATES = { answer: "Answer", refusal: "Refused", lost: "Lost", again: "Sent again" };

/** An arrow from one point to another. A lost message ends in a cross. */
function arrow(styles, [x1, y1], [x2, y2]) {
  const angle = (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI, isLost = styles.includes("lost");
  return svg("g", { class: `message ${styles.join(" ")}` },
    svg("path", { class: "shaft", d: `M${x1} ${y1}L${x2} ${y2}` }),
    isLost
      ? svg("path", { class: "cross", d: `M${x2 - 5} ${y2 - 5}l10 10m0 -10l-10 10` })
      : svg("path", { class: "head", d: "M1 0l-10 -4v8z", transform: `translate(${x2} ${y2}) rotate(${angle})` }));
}

const arrowIcon = (...styles) => svg("svg", { viewBox: "0 0 32 16", width: "2.1em", height: "1.05em", "aria-hidden": "true" }, arrow(styles, [1, 8], [26, 8]));

/** Gives each label the first of its possible places that no other label has. */
class Labels {
  #boxes = [];

  constructor(left, right) {
    this.left = left;
    this.right = right;
  }

  reserve(x, y, width, height) {
    this.#boxes.push({ x, y, width, height });
  }

  /** `centres`: a function from the label's width to its possible centres. Null if none is free. */
  place(text, style, centres) {
    const width = text.length * 6.5 + 12, height = 18;
    const isFree = ([x, y]) => x - width / 2 >= this.left && x + width / 2 <= this.right && this.#boxes.every((box) => (
      Math.abs(box.x - x) * 2 >= box.width + width + 4 || Math.abs(box.y - y) * 2 >= box.height + height));
    const [x, y] = centres(width).find(isFree) ?? [];
    if (x === undefined) return null;
    this.reserve(x, y, width, height);
    return svg("g", { class: `label ${style}` },
      svg("rect", { x: x - width / 2, y: y - height / 2, width, height, rx: height / 2 }),
      svg("text", { x, y: y + 4.2, "text-anchor": "middle" }, text));
  }
}

/** Places on an arrow, the nearest to `near` first. Beside the arrow only if there is no room on it. */
function placesAlong([nearX, nearY], [farX, farY], width, distanceMinimum) {
  const height = Math.abs(farY - nearY), places = [];
  for (let distance = Math.min(distanceMinimum, height / 2); distance < height - 8; distance += 5) {
    places.push([nearX + ((farX - nearX) * distance) / height, nearY + Math.sign(farY - nearY) * distance]);
  }
  const beside = (side) => places.map(([x, y]) => [x + side * (width / 2 - 2), y]);
  return [...places.slice(0, 6), ...beside(1).slice(0, 6), ...beside(-1).slice(0, 6), ...places, ...beside(1), ...beside(-1)];
}
