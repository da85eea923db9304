"""What `files` holds is tested where it is planted."""

collect_ignore = ["files"]
