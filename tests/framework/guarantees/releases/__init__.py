"""The release suite: the old and the new code of one small system run side by side, under load and with crashes."""
