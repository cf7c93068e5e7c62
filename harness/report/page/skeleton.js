// The behaviour of every report.html: copies commands, and opens all findings for printing. The page is complete without it.
"use strict";
function onClick(selector, handle) {
  for (const button of document.querySelectorAll(selector)) button.addEventListener("click", () => handle(button));
}
onClick("[data-copy]", async button => {
  const code = button.previousElementSibling;
  getSelection().selectAllChildren(code);  // without access to the clipboard, the command is at least selected
  await navigator.clipboard?.writeText(code.textContent).then(() => { button.textContent = "Copied"; }, () => {});
  setTimeout(() => { button.textContent = "Copy"; }, 1500);
});
for (const code of document.querySelectorAll(".command code")) {  // wrap commands between words, not after the hyphen of an option
  const keepWhole = textContent => Object.assign(document.createElement("span"), { textContent });
  code.replaceChildren(...code.textContent.split(/([ \n])/).map(piece => piece.trim() ? keepWhole(piece) : piece));
}
addEventListener("beforeprint", () => document.querySelectorAll(".group, .printed").forEach(each => { each.open = true; }));
