# Alert rules for `raftkv archive run`. See docs/guides/backup-and-restore.md, "Monitor the archiver".
#
# The rules expect a scrape job named like "archiver" or "raftkv-archiver".
groups:
  - name: raftkv-archive
    rules:
      # Also fires if the scrape job is missing, so that backups cannot stop silently.
      - alert: RaftkvArchiverDown
        expr: up{job=~"(raftkv.*)?archiver.*"} == 0 or absent(up{job=~"(raftkv.*)?archiver.*"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The archiver is unreachable, so continuous backup may have stopped.'
      - alert: RaftkvArchiveBehind
        expr: raftkv_archive_lag_seconds > 60
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The archive on {{ $labels.instance }} is more than a minute behind the cluster.'
      # A gap is usually recorded right after a start, before the first scrape, so the counter never increases.
      - alert: RaftkvArchiveGap
        expr: >-
          increase(raftkv_archive_gaps_total[1h]) > 0
          or (raftkv_archive_gaps_total > 0 unless raftkv_archive_gaps_total offset 1h)
        labels:
          severity: warning
        annotations:
          summary: 'The archive on {{ $labels.instance }} has a new gap that cannot be restored.'
      # Fires even after a repair, because whatever removed the files is likely to do so again.
      - alert: RaftkvArchiveDamaged
        expr: >-
          increase(raftkv_archive_damage_total[1h]) > 0
          or (raftkv_archive_damage_total > 0 unless raftkv_archive_damage_total offset 1h)
        labels:
          severity: warning
        annotations:
          summary: 'Files of the archive on {{ $labels.instance }} were removed or damaged.'
      - alert: RaftkvArchiveOverLimit
        expr: raftkv_archive_bytes > raftkv_archive_bytes_max
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'The archive on {{ $labels.instance }} cannot be pruned to archive.bytesMax.'
