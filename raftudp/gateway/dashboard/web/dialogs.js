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

let noticeTimer;

/** Good news disappears by itself. An empty text removes the message. */
function notify(text, severity = "good") {
  clearTimeout(noticeTimer);
  setText($("notice-text"), text);
  Object.assign($("notice"), { className: severity, hidden: !text });
  if (text && severity === "good") noticeTimer = setTimeout(() => notify(""), 3000);
}

$("notice-close").addEventListener("click", () => notify(""));
