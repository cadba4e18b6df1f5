"""The interactive loop, with its prompt, key bindings and history.

Keys: Enter runs the input if it is complete and begins a new line if not; Alt-Enter runs it anyway. Ctrl-C drops what
is
typed, or cancels what runs. Ctrl-D leaves, and asks first while a transaction is open.

The prompt shows the database, the node, and the state of the transaction: ``exdb@node0> `` when no transaction is
open, ``exdb@node0*> `` inside one, ``exdb@node0!> `` when it has failed and only ROLLBACK helps, ``exdb@node0?> ``
when the connection is gone. The lines of a statement that follow the first are aligned under it.
"""

from pathlib import Path

from prompt_toolkit import PromptSession
from prompt_toolkit.enums import DEFAULT_BUFFER
from prompt_toolkit.filters import has_focus
from prompt_toolkit.history import History, InMemoryHistory
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.shortcuts import CompleteStyle
from prompt_toolkit.styles import Style

from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.statements import is_complete
from exdbsql.shell.commands import registry
from exdbsql.shell.commands.dispatch import Dispatcher
from exdbsql.shell.connection.link import Link
from exdbsql.shell.connection.words import command_place
from exdbsql.shell.editor.completion import ShellCompleter
from exdbsql.shell.editor.history import ShellHistory
from exdbsql.shell.editor.lexer import COLOURS, ShellLexer
from exdbsql.shell.execution.context import Context, QuitRequest
from exdbsql.shell.execution.executor import is_blank

_STYLE = Style.from_dict({"prompt": "bold", "prompt.continuation": "ansibrightblack", **COLOURS})

MARKS = {"idle": "", "open": "*", "failed": "!", "disconnected": "?"}


def is_finished(text: str) -> bool:
    """Whether Enter should run `text`: a command, also behind SQL, nothing at all, or SQL that the tokenizer finds complete."""
    if is_blank(text) or registry.parse(text) is not None or command_place(text) is not None:
        return True
    try:
        return is_complete(text)
    except Error:
        return True  # the database will say what is wrong with it


def run_interactively(context: Context, dispatcher: Dispatcher, history_file: Path | None) -> int:
    """Read and run inputs until the user leaves; gives the exit code."""
    return _Loop(context, dispatcher, _history(context, history_file)).run()


def _history(context: Context, path: Path | None) -> History:
    if path is None:
        return InMemoryHistory()
    try:
        return ShellHistory(path, context.settings.history_size)
    except OSError as error:
        context.output.complain(f"The history cannot be saved: {error}")
        return InMemoryHistory()


class _Loop:
    def __init__(self, context: Context, dispatcher: Dispatcher, history: History) -> None:
        self._context = context
        self._dispatcher = dispatcher
        self._last_description: tuple[str, int | None] | None = None
        self._session: PromptSession[str] = PromptSession(
            multiline=True,
            history=history,
            lexer=ShellLexer(),
            completer=ShellCompleter(dispatcher.commands, context.catalog, context.settings),
            complete_while_typing=context.settings.complete_while_typing,
            complete_style=CompleteStyle.COLUMN,
            reserve_space_for_menu=4,
            enable_open_in_editor=True,
            prompt_continuation=lambda width, line, wrapped: [("class:prompt.continuation", continuation_text(width))],
            key_bindings=_keys(),
            style=_STYLE,
            tempfile_suffix=".sql",
        )
        context.history = history.get_strings
        context.confirm = _ask

    def run(self) -> int:
        while True:
            try:
                text = self._read()
                if not is_blank(text):
                    self._dispatcher.run(self._context, text)
            except KeyboardInterrupt:
                if self._context.conditionals:
                    self._context.conditionals.pop()
                    self._context.output.complain("\\if: escaped")
            except EOFError:
                if self._may_leave():
                    return 0
            except QuitRequest:
                if self._context.link.transaction_state in ("open", "failed"):
                    self._context.output.complain("The open transaction is rolled back.")
                return 0

    def _read(self) -> str:
        link = self._context.link
        if link.is_open:
            self._last_description = link.description
        self._context.catalog.refresh_if_stale(link)
        return self._session.prompt(
            [("class:prompt", prompt_text(link, self._last_description))], default=self._context.take_unfinished()
        )

    def _may_leave(self) -> bool:
        if self._context.link.transaction_state not in ("open", "failed"):
            return True
        return _ask("A transaction is open, and leaving rolls it back. Leave?", at_end_of_input=True)


def _ask(question: str, *, at_end_of_input: bool = False) -> bool:
    """A yes-or-no question, where Enter and Ctrl-C mean no, and Ctrl-D what `at_end_of_input` says."""
    session: PromptSession[str] = PromptSession()
    while True:
        try:
            answer = session.prompt(f"{question} [y/N] ").strip().lower()
        except KeyboardInterrupt:
            return False
        except EOFError:
            return at_end_of_input
        if answer in ("y", "yes"):
            return True
        if answer in ("", "n", "no"):
            return False


def _keys() -> KeyBindings:
    keys = KeyBindings()

    @keys.add("enter", filter=has_focus(DEFAULT_BUFFER))
    def _enter(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        if buffer.complete_state is not None and buffer.complete_state.current_completion is not None:
            buffer.complete_state = None  # the chosen completion is already in the text
        elif is_finished(buffer.text):
            buffer.validate_and_handle()
        else:
            buffer.newline()

    @keys.add("escape", "enter", filter=has_focus(DEFAULT_BUFFER))
    def _run_anyway(event: KeyPressEvent) -> None:
        event.current_buffer.validate_and_handle()

    return keys


def prompt_text(link: Link, last: tuple[str, int | None] | None = None) -> str:
    """The prompt; `last` is the description to show while the connection is gone."""
    database, node = link.description if link.is_open or last is None else last
    where = database if node is None else f"{database}@node{node}"
    return f"{where}{MARKS.get(link.transaction_state, '')}> "


def continuation_text(width: int) -> str:
    """What stands before the second and later lines, as wide as the prompt."""
    return "-> ".rjust(width)
