"use strict";
// Creates elements. Strings always become text nodes, never markup.

const $ = (id) => document.getElementById(id);
const html = (name, ...rest) => filled(document.createElement(name), ...rest);
const svg = (name, ...rest) => filled(document.createElementNS("http://www.w3.org/2000/svg", name), ...rest);

/** Sets attributes and children. A function listens to the event of that name. */
function filled(element, attributes = {}, ...children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else element.setAttribute(name, value);
  }
  element.append(...children);
  return element;
}

/** The nodes for a text. No line ends inside a server's name, an option, a term or a duration. */
function textNodes(text) {
  const parts = text.split(/(\b\w{1,12}-\d{1,3}|--[a-z-]{1,20}|term \d{1,6}|\d m?s)\b/);
  return parts.map((part, number) => (number % 2 ? html("span", { class: "whole" }, part) : part));
}

/** Leaves an unchanged text alone, so that it stays selected and is not read aloud again. */
function setText(element, text) {
  if (element.textContent !== text) element.replaceChildren(...textNodes(text));
}

/** raftudp's advice, errors and log lines have `commands` in backticks. Those inside a word belong to a quoted name. */
const COMMAND = /(?<=^|[\s(])`([^`\n]+)`(?!\w)/;
const withoutBackticks = (message) => message.split(COMMAND).join("");

/** The nodes for a message of raftudp, with its commands as code. Keys and values need `textNodes`. */
function messageNodes(message) {
  return message.split(COMMAND).flatMap((part, number) => (number % 2 ? html("code", {}, ...textNodes(part)) : textNodes(part)));
}

/** Like `setText`, for a message of raftudp. */
function setMessage(element, message) {
  if (element.textContent !== withoutBackticks(message)) element.replaceChildren(...messageNodes(message));
}

/** Makes a button ignore clicks, or accept them again. With the attribute `disabled`, it would lose the focus. */
function setDisabled(button, isDisabled) {
  button.ariaDisabled = isDisabled;
}

document.addEventListener("click", (event) => {
  if (!event.target.closest("[aria-disabled=true]")) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });

/** Leaves the children that stay where they are, so that no click or focus is lost. */
function setChildren(element, children) {
  const wanted = new Set(children);
  for (const child of [...element.children]) if (!wanted.has(child)) child.remove();
  let next = element.firstChild;
  for (const child of children) {
    if (child === next) next = next.nextSibling;
    else element.insertBefore(child, next);
  }
}

const plural = (count, word) => `${count.toLocaleString("en")} ${word}${count === 1 ? "" : "s"}`;

const TERM_HUES = [125, 215, 260, 165, 315, 65, 200, 290]; // red is kept for failures
const termColour = (term) => `--hue:${TERM_HUES[term % TERM_HUES.length]}`;

const logEntry = (term) => html("span", { class: "entry", style: termColour(term) }, String(term));

/** What has last moved the focus: "mouse", "tab", or null if neither has. */
let focusMover = null;
document.addEventListener("pointerdown", () => { focusMover = "mouse"; });
document.addEventListener("keydown", ({ key, ctrlKey, metaKey }) => {
  if (key === "Tab" && !ctrlKey && !metaKey) focusMover = "tab";
});

/**
 * 1 for a key that shows the next step, -1 for the step before, else 0. Remote controls send PageDown and PageUp.
 * Space belongs to a control that the user has reached with the keyboard. After Tab it shows no step even if
 * no control has the focus, because a button loses the focus when it is hidden or removed.
 */
function stepDirection({ key, target, shiftKey, ctrlKey, metaKey, altKey }) {
  if (ctrlKey || metaKey || altKey) return 0;
  if (key === " " && focusMover === "tab") return 0;
  if (key === " " && focusMover === null && target.closest("a, button, input, summary")) return 0;
  return { " ": shiftKey ? -1 : 1, ArrowRight: 1, PageDown: 1, ArrowLeft: -1, PageUp: -1 }[key] ?? 0;
}

/** Makes a button switch to large type and back. */
function projectorSwitch(button) {
  button.addEventListener("click", () => {
    button.setAttribute("aria-pressed", document.documentElement.classList.toggle("projector"));
    window.dispatchEvent(new Event("resize"));
  });
}
