"""The paths that the modules of the shell had up to 0.11.0. Programs can still import them."""

from typing import Final

_SAME_NAMES: Final = {
    ("", "program."): """
        launcher offline_export program_arguments shell_program
    """,
    ("", "reading."): """
        line_completion
    """,
    ("", "parsing."): """
        arguments command_lines command_table operators other_tools queue_words quoting texts words
    """,
    ("", "running."): """
        context findings import_plan key_hints lifetimes line_runner lookups many_changes
        replaced_cluster servers signals staged_keys value_files
    """,
    ("", "printing."): """
        command_results indented_json item_table live_view long_results output rendering
        reserved_keys screen
    """,
    ("commands.", "running.commands."): """
        compare faults help leader level log members store why
    """,
    ("key_files.", "running.key_files."): """
        env_reader env_writer file_warnings formats json_reader json_tokens other_formats
        text_window
    """,
    ("prompt.", "reading.prompt."): """
        display editing_mode editor history history_search keyboard suggestions terminal
    """,
}
"""Maps the old and new package prefix to the space-separated names of the modules that moved
between those packages without being renamed.
"""
_PATHS: Final = {
    **{
        old + name: new + name
        for (old, new), names in _SAME_NAMES.items()
        for name in names.split()
    },
    "entry": "program.options",
    "shell_session": "program.session",
    "console": "reading.prompt.session",
    "commands.data_loss": "running.commands.recover",
    "commands.held_locks": "running.commands.locks",
    "commands.job_queues": "running.commands.queue",
    "commands.key_export": "running.commands.export",
    "commands.key_history": "running.commands.history",
    "commands.key_import": "running.commands.import_",
    "commands.key_list": "running.commands.ls",
    "commands.key_transaction": "running.commands.submit_transaction",
    "commands.key_watch": "running.commands.watch",
    "commands.known_servers": "running.commands.servers",
    "commands.leases": "running.commands.lease",
    "commands.leave": "running.commands.exit",
    "commands.live": "running.commands.status_live",
    "commands.machine_calls": "running.commands.call",
    "commands.prefix_deletion": "running.commands.del_prefix",
    "commands.prefix_sizes": "running.commands.du",
    "commands.processes": "running.commands.stop",
    "commands.server_status": "running.commands.status",
    "commands.single_key": "running.commands.submit",
}
MOVED: Final = {f"raftudp_shell.{old}": f"raftudp_shell.{new}" for old, new in _PATHS.items()}
