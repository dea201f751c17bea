// Questions before a change, and messages after it.

/** Resolves to whether the user agreed. `action` is the text of the button. */
function confirmed(action, consequence) {
  const dialog = $("question");
  setText($("question-title"), `${action}?`);
  setText($("question-text"), consequence);
  setText($("question-yes"), action);
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true }));
}

/** A remote control has two keys. Forward selects the action, and then confirms it. Back cancels. */
function answerByRemote(direction) {
  if (direction < 0) $("question").close();
  else if (document.activeElement === $("question-yes")) $("question-yes").click();
  else $("question-yes").focus({ focusVisible: true });
}

const NOTICE_MS = { good: 3000, error: 12_000 };
let noticeTimer;

/** A warning stays until the next notice. Others disappear, but not under the mouse. */
function showNotice(severity, nodes) {
  clearInterval(noticeTimer);
  $("notice-text").replaceChildren(...nodes);
  const isEmpty = !$("notice-text").textContent;
  Object.assign($("notice"), { className: severity, hidden: isEmpty });
  if (!isEmpty && severity in NOTICE_MS) noticeTimer = setInterval(() => $("notice").matches(":hover") || notify(""), NOTICE_MS[severity]);
}

/** An empty text removes the notice. */
function notify(text, severity = "good") {
  showNotice(severity, textNodes(text));
}

/** Shows why a request has failed. `subject` comes first, and may have the user's text. */
function notifyError({ message }, subject = "") {
  showNotice("error", [subject, ...messageNodes(message)]);
}

$("notice-close").addEventListener("click", () => notify(""));
window.addEventListener("hashchange", () => notify(""));
